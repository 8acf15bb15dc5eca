//! The files of the page, which are in the binary.

use bytes::Bytes;

const INDEX: &str = "/page/index.html";
const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/page.rs"));

/// The content type and the bytes of a file.
pub(super) fn find(path: &str, base_path: &str) -> Option<(&'static str, Bytes)> {
    let path = if matches!(path, "" | "/") {
        INDEX
    } else {
        path
    };
    let (name, bytes) = FILES.iter().find(|it| it.0 == path)?;
    let content_type = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js" | "mjs") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some(_) | None => "text/plain; charset=utf-8",
    };
    if path == INDEX && !base_path.is_empty() {
        // Relative links would need a slash at the end of the URL.
        let text =
            String::from_utf8_lossy(bytes).replace("=\"page/", &format!("=\"{base_path}/page/"));
        return Some((content_type, text.into()));
    }
    Some((content_type, Bytes::from_static(bytes)))
}
