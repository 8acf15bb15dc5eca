"""The options for TLS of each client library. TLS_DIRECTORY contains the files of `src/certificates.rs`; the client
uses its certificate if TLS_CERTIFICATE is set."""

import os
import ssl

DIRECTORY = os.environ.get("TLS_DIRECTORY")
HAS_CERTIFICATE = "TLS_CERTIFICATE" in os.environ


def _files(authority, certificate, key):
    if not DIRECTORY:
        return {}
    files = {authority: f"{DIRECTORY}/ca.pem"}
    if HAS_CERTIFICATE:
        files.update({certificate: f"{DIRECTORY}/client.pem", key: f"{DIRECTORY}/client.pem"})
    return files


def librdkafka():
    options = _files("ssl.ca.location", "ssl.certificate.location", "ssl.key.location")
    return {"security.protocol": "ssl", **options} if options else {}


def kafka_python():
    options = _files("ssl_cafile", "ssl_certfile", "ssl_keyfile")
    return {"security_protocol": "SSL", **options} if options else {}


def aiokafka():
    if not DIRECTORY:
        return {}
    context = ssl.create_default_context(cafile=f"{DIRECTORY}/ca.pem")
    if HAS_CERTIFICATE:
        context.load_cert_chain(f"{DIRECTORY}/client.pem")
    return {"security_protocol": "SSL", "ssl_context": context}
