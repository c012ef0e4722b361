//! Rewrites the messages of rustls, which name the variants of its error types, in plain words.
//!
//! It works on text, because HTTP clients hand on only the text of a TLS error.

/// In a message of rustls, the debug output of a value follows each of these texts.
const BEFORE_NAME: [&str; 11] = [
    "invalid peer certificate: ",
    "received fatal alert: ",
    "received corrupt message of type ",
    "peer is incompatible: ",
    "peer misbehaved: ",
    "keys may not be consistent: ",
    "message: got ",
    "when expecting ",
    "only valid for ",
    "extended key usage for ",
    "other error: ",
];
/// The variants that only wrap the value that matters.
const WRAPPERS: [&str; 4] = ["Other", "OtherError", "DnsName", "IpAddress"];
/// The names that do not explain themselves.
const MEANINGS: [(&str, &str); 5] = [
    ("UnknownIssuer", "no trusted authority has signed it"),
    ("BadSignature", "a signature is wrong"),
    ("UnknownCA", "the other side does not know the authority that has signed our certificate"),
    ("CertificateRequired", "the other side wants a certificate"),
    ("CaUsedAsEndEntity", "it is the certificate of an authority"),
];
const NO_TLS: &str = "received corrupt message of type InvalidContentType";
/// The error for a closed connection, which a link to the manual of rustls follows.
const CLOSED: &str = "peer closed connection without sending TLS close_notify: ";

/// Rewrites the messages of rustls in a text, and leaves the rest as it is.
pub fn in_plain_words(text: &str) -> String {
    let mut text = text.replace(NO_TLS, "the other side does not speak TLS");
    if let Some(start) = text.find(CLOSED) {
        let end = text[start + CLOSED.len()..].find([' ', ')']).map_or(text.len(), |at| start + CLOSED.len() + at);
        text.replace_range(start..end, "the other side has closed the connection");
    }
    BEFORE_NAME.into_iter().fold(text, |text, before| {
        let mut parts = text.split(before);
        let head = parts.next().unwrap_or_default().to_owned();
        parts.fold(head, |done, part| done + before + &reword_list(part))
    })
}

/// Rewords the values with which a text begins.
fn reword_list(mut text: &str) -> String {
    let mut done = String::new();
    while let Some((words, rest)) = reword(text) {
        let separator = [", ", " or "].into_iter().find(|separator| rest.starts_with(separator));
        done = done + &words + separator.unwrap_or_default();
        text = &rest[separator.map_or(0, str::len)..];
        if separator.is_none() {
            break;
        }
    }
    done + text
}

/// Rewords the value with which a text begins, such as `Name`, `Name(..)` or `Name { .. }`. Also returns the rest.
fn reword(text: &str) -> Option<(String, &str)> {
    let length = text.find(|letter: char| !letter.is_ascii_alphanumeric()).unwrap_or(text.len());
    let (name, rest) = text.split_at(length);
    name.chars().next().filter(char::is_ascii_uppercase)?;
    let (fields, rest) = split_fields(rest);
    if WRAPPERS.contains(&name) {
        let inner = if fields.starts_with('"') || name == "IpAddress" { None } else { reword(fields) };
        return Some((inner.map_or_else(|| fields.to_owned(), |(words, _)| words), rest));
    }
    let meaning = MEANINGS.iter().find(|(known, _)| *known == name);
    Some((meaning.map_or_else(|| split_words(name), |(_, meaning)| (*meaning).to_owned()), rest))
}

/// Splits off the brackets with which a text begins. Returns their content, and the rest.
fn split_fields(text: &str) -> (&str, &str) {
    let Some(inner) = text.strip_prefix('(').or_else(|| text.strip_prefix(" {")) else { return ("", text) };
    let mut depth = 1;
    let end = inner.find(|letter| {
        depth += i32::from(matches!(letter, '(' | '{')) - i32::from(matches!(letter, ')' | '}'));
        depth == 0
    });
    end.map_or((inner, ""), |end| (&inner[..end], &inner[end + 1..]))
}

/// Turns `BadRecordMac` into `bad record mac`.
fn split_words(name: &str) -> String {
    let mut words = String::new();
    let mut previous = 'A';
    for letter in name.trim_end_matches("Context").chars() {
        if letter.is_ascii_uppercase() && !previous.is_ascii_uppercase() {
            words.push(' ');
        }
        words.push(letter.to_ascii_lowercase());
        previous = letter;
    }
    words
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rustls::{
        AlertDescription, CertificateError, ContentType, Error, InvalidMessage, OtherError, PeerIncompatible,
    };

    use super::*;

    #[test]
    fn no_name_of_a_variant_is_left() {
        let presented = ["DnsName(\"a.example\")", "DnsName(\"B\")", "IpAddress(192.0.2.1)"].map(str::to_owned).into();
        let wrong_name = CertificateError::NotValidForNameContext { expected: "c".try_into().unwrap(), presented };
        let algorithm = CertificateError::UnsupportedSignatureAlgorithmContext {
            signature_algorithm_id: vec![1],
            supported_algorithms: Vec::new(),
        };
        let other = CertificateError::Other(OtherError(Arc::new(webpki::Error::PathLenConstraintViolated)));
        let expect_types = vec![ContentType::Handshake, ContentType::ChangeCipherSpec];
        for (error, end) in [
            (CertificateError::UnknownIssuer.into(), "certificate: no trusted authority has signed it"),
            (wrong_name.into(), "only valid for \"a.example\", \"B\" or 192.0.2.1"),
            (algorithm.into(), "certificate: unsupported signature algorithm"),
            (other.into(), "certificate: path len constraint violated"),
            (Error::AlertReceived(AlertDescription::BadRecordMac), "alert: bad record mac"),
            (PeerIncompatible::NoCipherSuitesInCommon.into(), "incompatible: no cipher suites in common"),
            (InvalidMessage::MissingData("Random").into(), "type missing data"),
            (InvalidMessage::InvalidContentType.into(), "the other side does not speak TLS"),
            (
                Error::InappropriateMessage { expect_types, got_type: ContentType::Alert },
                "got alert when expecting handshake or change cipher spec",
            ),
        ] {
            let text = in_plain_words(&format!("No node answers ({error}; Next)"));
            assert!(text.starts_with("No node answers (") && text.ends_with(&format!("{end}; Next)")), "{text}");
        }
    }
}
