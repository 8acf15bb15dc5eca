//! Reduces an error of the crate `object_store` to its cause. The whole text has the body of the
//! response, in which a server may repeat keys and tokens.
//!
//! That crate exposes the HTTP status and the error code only in the text of an error, so they
//! are parsed from there.

use std::error::Error;

use super::interface::StoreError;

/// The codes of S3 that a wrong option causes.
const S3_HINTS: [(&str, &str); 8] = [
    ("NoSuchBucket", "the bucket does not exist"),
    (
        "InvalidAccessKeyId",
        "the server does not know the access key",
    ),
    ("SignatureDoesNotMatch", "the secret access key is wrong"),
    (
        "AccessDenied",
        "the access key must be allowed to read, write, list and delete",
    ),
    ("AuthorizationHeaderMalformed", WRONG_REGION),
    ("PermanentRedirect", WRONG_REGION),
    (
        "InvalidRequest",
        "a bucket with Object Lock needs remote.log.storage.s3.checksum.enable=true",
    ),
    ("RequestTimeTooSkewed", "the clock of this machine is wrong"),
];
/// The same for Azure.
const AZURE_HINTS: [(&str, &str); 10] = [
    ("ContainerNotFound", "the container does not exist"),
    ("ContainerBeingDeleted", "the container is being deleted"),
    (
        "AuthenticationFailed",
        "the account key or SAS token is wrong or has expired, or the clock of this machine is wrong",
    ),
    ("InvalidAuthenticationInfo", "the credentials are wrong"),
    (
        "AuthorizationFailure",
        "the credentials are wrong, or the firewall of the account refuses this machine",
    ),
    (
        "AuthorizationPermissionMismatch",
        "a SAS token must allow reading, writing, listing and deleting, and an identity needs the \
         role Storage Blob Data Contributor",
    ),
    (
        "AuthorizationResourceTypeMismatch",
        "the SAS token must cover containers and objects",
    ),
    (
        "KeyBasedAuthenticationNotPermitted",
        "the account accepts no keys, so use an identity",
    ),
    ("BlobArchived", "the object is in the archive tier"),
    (
        "BlobImmutableDueToPolicy",
        "the container must have no immutability policy",
    ),
];
const UNKNOWN_ISSUER: &str = "the authority of the server's certificate is unknown: set \
    remote.log.storage.s3.ca.file, or remote.log.storage.azure.ca.file for Azure";
const WRONG_REGION: &str = "check remote.log.storage.s3.region";

pub(super) fn reduce(error: object_store::Error) -> StoreError {
    let first: &dyn Error = &error;
    let causes = std::iter::successors(Some(first), |it| (*it).source());
    let innermost = causes.last().unwrap_or(first).to_string();
    let text = error.to_string();
    let code = code_in(&text);
    if matches!(error, object_store::Error::NotFound { .. })
        && matches!(code, None | Some("NoSuchKey" | "BlobNotFound"))
    {
        return StoreError::Missing;
    }
    // The crate reports every status 409 in this way, and Azure has other reasons for it.
    if matches!(error, object_store::Error::AlreadyExists { .. }) && hint_for(code).is_none() {
        return StoreError::Exists;
    }
    if text.contains("Error performing token request") {
        return StoreError::Failed(describe_login(&text, &innermost));
    }
    StoreError::Failed(describe(&text, &innermost))
}

/// Whether the server may not know this kind of request.
pub(super) fn may_be_unsupported(error: &object_store::Error) -> bool {
    matches!(
        status_in(&error.to_string()),
        Some("400" | "404" | "405" | "501")
    )
}

/// Whether the condition of a write has failed, or the server may not support it.
pub(super) fn may_refuse_condition(error: &object_store::Error) -> bool {
    let text = error.to_string();
    let has_other_cause = matches!(code_in(&text), Some("RequestTimeout" | "ExpiredToken"));
    matches!(error, object_store::Error::Precondition { .. })
        || (matches!(status_in(&text), Some("400" | "501")) && !has_other_cause)
}

fn status_in(text: &str) -> Option<&str> {
    let status = text.split_once("status code: ")?.1.get(..3)?;
    status.bytes().all(|b| b.is_ascii_digit()).then_some(status)
}

fn code_in(text: &str) -> Option<&str> {
    let (code, _) = text.split_once("<Code>")?.1.split_once("</Code>")?;
    let is_plain = code.len() <= 64 && code.chars().all(|c| c.is_ascii_alphanumeric());
    is_plain.then_some(code)
}

/// A message without the body of the response: the status, the code and a hint. If there was no
/// response, it has the innermost cause.
fn describe(text: &str, innermost: &str) -> String {
    let status = status_in(text);
    let code = code_in(text);
    if status.is_none() && code.is_none() && !text.contains("error response: ") {
        if innermost.contains("InvalidContentType") {
            return "the server does not speak TLS: its endpoint may need http://".to_owned();
        }
        if innermost.contains("UnknownIssuer") {
            return UNKNOWN_ISSUER.to_owned();
        }
        let cause: String = innermost.chars().take(200).collect();
        return cause.escape_debug().to_string();
    }
    let mut description = "the server has responded with an error".to_owned();
    description.extend(
        [status, code]
            .into_iter()
            .flatten()
            .map(|it| format!(" {it}")),
    );
    description.extend(hint_for(code).map(|hint| format!(": {hint}")));
    description
}

/// The same for the request of a token for Azure. Microsoft Entra ID numbers its errors.
fn describe_login(text: &str, innermost: &str) -> String {
    let mut description = format!("the identity gets no token: {}", describe(text, innermost));
    if let Some((_, rest)) = text.split_once("AADSTS") {
        description.push_str(" AADSTS");
        description.extend(rest.chars().take_while(char::is_ascii_digit).take(10));
    }
    description
}

fn hint_for(code: Option<&str>) -> Option<&'static str> {
    let mut hints = S3_HINTS.into_iter().chain(AZURE_HINTS);
    let (_, hint) = hints.find(|(known, _)| Some(*known) == code)?;
    Some(hint)
}

#[cfg(test)]
mod tests {
    use object_store::client::{HttpRequest, HttpRequestBody, HttpService};
    use tokio::io::{self, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::store::http::Connections;

    #[test]
    fn nothing_but_the_status_and_the_code_of_a_response_is_shown() {
        let start = "Error performing GET http://host/b/k in 2ms - Server returned";
        for (rest, expected) in [
            (
                "non-2xx status code: 403 Forbidden: <Code>SignatureDoesNotMatch</Code><K>hunter2</K>",
                " 403 SignatureDoesNotMatch: the secret access key is wrong",
            ),
            ("non-2xx status code: 502 Bad Gateway: hunter2", " 502"),
            (
                "non-2xx status code: 400 Bad: <Code>hunter2\n</Code>",
                " 400",
            ),
            ("error response: hunter2", ""),
        ] {
            let text = format!("{start} {rest}");
            let expected = format!("the server has responded with an error{expected}");
            assert_eq!(describe(&text, &text), expected);
        }
        assert_eq!(describe(start, "Connection refused"), "Connection refused");
    }

    #[test]
    fn an_archived_blob_is_no_conflict() {
        let conflict = |code: &str| {
            reduce(object_store::Error::AlreadyExists {
                path: "key".to_owned(),
                source: format!("status code: 409 Conflict: <Code>{code}</Code>").into(),
            })
        };
        assert_eq!(conflict("BlobAlreadyExists"), StoreError::Exists);
        let cause = conflict("BlobArchived").to_string();
        assert!(cause.ends_with("is in the archive tier"), "{cause}");
    }

    /// The hint depends on the words of the TLS library, so the error comes from a real handshake.
    #[tokio::test]
    async fn https_for_a_server_without_tls_is_named() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        let url = format!("https://{}/", listener.local_addr().unwrap());
        *request.uri_mut() = url.parse().unwrap();
        let refuse = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let response = b"HTTP/1.1 400 Bad Request\r\n\r\n";
            stream.write_all(response).await.unwrap();
            // A close with unread bytes would reset the connection.
            let _ = io::copy(&mut stream, &mut io::sink()).await;
        };
        let connections = Connections::new(false).unwrap();
        let (response, ()) = tokio::join!(connections.call(request), refuse);
        let store = "S3";
        let source = Box::new(response.unwrap_err());
        let cause = reduce(object_store::Error::Generic { store, source }).to_string();
        assert!(cause.ends_with("may need http://"), "{cause}");
    }
}
