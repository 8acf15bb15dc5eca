"""Registers public .proto files, and looks each up in all its forms. Arguments: BOOTSTRAP REGISTRY TOOLS PATTERN

The files are those of Google's common APIs, OpenTelemetry and Envoy, from their jars.
"""

import base64
import copy
import json
import re
import subprocess
import sys
import tempfile
import zipfile
from collections import Counter
from http.client import HTTPConnection
from pathlib import Path

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from serializer_text import text_of

_, url, tools, pattern = sys.argv[1:]
counts: Counter[str] = Counter()
faults = []


def compile_files(directory):
    for jar in ["api-*", "opentelemetry-*", "proto-google-*"]:
        archive = zipfile.ZipFile(next(Path(tools, "schemas").glob(jar)))
        archive.extractall(directory, [it for it in archive.namelist() if it.endswith(".proto")])
    names = sorted(str(it.relative_to(directory)) for it in directory.rglob("*.proto"))
    command = [
        "protoc",
        "--include_imports",
        "--descriptor_set_out=/dev/stdout",
        *filter(re.compile(pattern).match, names),
    ]
    encoded = subprocess.check_output(command, cwd=directory)
    # Only a pool with the extensions decodes custom options.
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(encoded).file:
        pool.Add(file)
    kind = message_factory.GetMessageClass(pool.FindMessageTypeByName("google.protobuf.FileDescriptorSet"))
    return [it for it in kind.FromString(encoded).file if not it.name.startswith("google/protobuf/")]


def subject_of(name):
    return name.replace("/", ".")


def post(file, suffix, text):
    names = [it for it in file.dependency if not it.startswith("google/protobuf/")]
    references = [{"name": it, "subject": subject_of(it), "version": 1} for it in names]
    body = {"schemaType": "PROTOBUF", "schema": text, "references": references}
    registry = HTTPConnection(url.removeprefix("http://"), timeout=60)
    registry.request("POST", f"/subjects/{subject_of(file.name)}{suffix}", json.dumps(body))
    return json.load(registry.getresponse())


def descriptor_of(file):
    return base64.b64encode(file.SerializeToString()).decode()


def would_confuse_readers(messages):
    """Whether the entry of a map moves a nested message to the index of another one."""
    indexes = [at for at, it in enumerate(messages) if not it.options.map_entry]
    is_moved = any(own != at and at < len(indexes) for own, at in enumerate(indexes))
    return is_moved or any(would_confuse_readers(it.nested_type) for it in messages)


def has_groups(messages):
    """Java prints a group of proto2 as a message, which has other bytes in a record."""
    fields = [field for it in messages for field in it.field]
    return any(it.type == it.TYPE_GROUP for it in fields) or any(has_groups(it.nested_type) for it in messages)


def variants(file):
    """Texts that differ from the file in one point of meaning."""
    text = text_of(file)
    changes = [
        (r"(?m)^ string ", " bytes "),
        (r"(?m)^repeated (?!\S+Entry )", "optional "),
        (r"(?m)^(\w+: )(\d+)", r"\g<1>1\2"),
        (r'(?m)^(option \w+ = ")', r"\1x"),
        (r"(?m)^oneof ", "oneof x"),
    ]
    yield from {re.sub(old, new, text, count=1) for old, new in changes} - {text}
    if len(file.message_type) > 1:
        other = copy.deepcopy(file)
        other.message_type.reverse()
        yield descriptor_of(other)


def expect(file, what, answer, key, wanted):
    counts[what] += 1
    if answer.get(key) != wanted:
        faults.append(f"{file.name}, {what}: {json.dumps(answer)[:300]}")


def check(file, source):
    """Returns the texts that the registry has printed."""
    stored = post(file, "/versions", source)
    expect(file, "registered", stored, "version", 1)
    expect(file, "found by its file", post(file, "?normalize=true", source), "version", 1)
    is_misprinted = has_groups(file.message_type)
    of_java = ("error_code", 40403) if is_misprinted else ("version", 1)
    for form, text in [("descriptor", descriptor_of(file)), ("Java's text", text_of(file))]:
        if would_confuse_readers(file.message_type) or (is_misprinted and form == "Java's text"):
            expect(file, f"kept apart from its {form}", post(file, "", text), "error_code", 40403)
        else:
            expect(file, f"found by its {form}", post(file, "", text), "version", 1)
    expect(file, "found when Java normalizes", post(file, "?normalize=true", text_of(file)), *of_java)
    for text in variants(file):
        expect(file, "differs", post(file, "", text), "error_code", 40403)
    post(file, "-abridged/versions", text_of(file, has_custom_options=False))
    expect(file, "found without custom options", post(file, "-abridged", descriptor_of(file)), *of_java)
    normalized = post(file, "-normalized/versions?normalize=true", descriptor_of(file))
    expect(file, "normalized", post(file, "-normalized?normalize=true", source), "version", 1)
    return [it.get("schema", "") for it in (stored, normalized)]


with tempfile.TemporaryDirectory() as name:
    root, printed = Path(name), []
    for compiled in compile_files(root):
        for number, schema in enumerate(check(compiled, (root / compiled.name).read_text())):
            printed.append(root / f"{compiled.name}.{number}")
            printed[-1].write_text(schema)
    parser = Path(__file__).parent.parent / "java/schemas/WireParse.java"
    faults += subprocess.check_output(["java", "-cp", f"{tools}/schemas/*", parser, *printed], text=True).splitlines()
print(json.dumps(counts))
assert not faults, "\n".join(faults)
assert counts["registered"] >= 100 and counts["differs"] >= 200
