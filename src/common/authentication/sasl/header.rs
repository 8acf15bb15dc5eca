//! The GS2 header (RFC 5801) that begins the first message of SCRAM and OAUTHBEARER, and the
//! escaping of user names.

/// The header of a client that uses no channel binding and names no authorization id.
pub(super) const PLAIN_HEADER: &str = "n,,";

/// Returns the user as whom the client wants to act, if any, and the text after the header. Like
/// Kafka, this refuses clients that ask for channel binding.
pub(super) fn split(message: &str) -> Option<(Option<String>, &str)> {
    let (id, rest) = message.strip_prefix("n,")?.split_once(',')?;
    match id {
        "" => Some((None, rest)),
        _ => Some((Some(unescape_name(id.strip_prefix("a=")?)?), rest)),
    }
}

pub(super) fn escape_name(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// Returns `None` for an empty name, a NUL and an unknown escape.
pub(super) fn unescape_name(text: &str) -> Option<String> {
    let mut parts = text.split('=');
    let mut name = parts.next()?.to_owned();
    for part in parts {
        let (code, rest) = part.split_at_checked(2)?;
        name.push(match code {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        name.push_str(rest);
    }
    (!name.is_empty() && !name.contains('\0')).then_some(name)
}
