//! Words the errors of `object_store`, which hold the server's XML or HTML, debug output, and names from rustls.

/// The texts of `object_store` that precede the body of a response.
const BEFORE_BODY: [&str; 2] = ["Server returned non-2xx status code: ", "Server returned error response: "];
/// The texts that say nothing to an operator.
const NOISE: [&str; 3] = ["Generic S3 error: ", "Generic LocalFileSystem error: ", "Error performing list request: "];
const BEFORE_REQUEST: &str = "Error performing ";
/// How much of a message from the store is shown.
const MESSAGE_CHARS_MAX: usize = 300;

/// Describes an error in one line.
pub(crate) fn describe(error: &dyn std::error::Error) -> String {
    let text = with_causes(error);
    let text = match BEFORE_BODY.iter().find_map(|before| text.split_once(before)) {
        Some((request, response)) => format!("{request}the store answers {}", describe_response(response)),
        None => pki::in_plain_words(&text),
    };
    without_timing(&NOISE.iter().fold(text, |text, noise| text.replace(noise, "")))
}

/// Formats an error, followed by the causes that its message does not already contain. Only the innermost cause says
/// what really happened.
pub(crate) fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| cause.source()).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

/// Reduces a status and a body to the status, and S3's code and message.
fn describe_response(response: &str) -> String {
    let element = |name: &str| Some(response.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let plain = response.split('<').next().unwrap_or_default().trim_end_matches([':', ' ', '\r', '\n']);
    let parts =
        [Some(plain), element("Code"), element("Message")].into_iter().flatten().filter(|part| !part.is_empty());
    let text = parts.collect::<Vec<_>>().join(": ").split_whitespace().collect::<Vec<_>>().join(" ");
    let entities = [
        ("&#39;", "'"),
        ("&apos;", "'"),
        ("&#34;", "\""),
        ("&quot;", "\""),
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&amp;", "&"),
    ];
    let text = entities.iter().fold(text, |text, (entity, letter)| text.replace(entity, letter));
    text.chars().take(MESSAGE_CHARS_MAX).collect()
}

/// Turns `Error performing GET URL in 1.2ms, after 3 retries, … - WHY` into `GET URL: WHY`. A repeated error then has
/// the same text, so that it is reported only once.
fn without_timing(text: &str) -> String {
    let shortened = text.rsplit_once(BEFORE_REQUEST).and_then(|(head, rest)| {
        let (request, rest) = rest.split_once(" in ")?;
        Some(format!("{head}{request}: {}", rest.split_once(" - ")?.1))
    });
    shortened.unwrap_or_else(|| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_has_no_markup_and_no_debug_output() {
        let head = "Generic S3 error: Error performing GET https://s/b in 2.5s, after 10 retries, max_retries: 10, \
                    retry_timeout: 45s  - ";
        let xml =
            "<?xml version=\"1.0\"?>\n<Error><Code>NoSuchBucket</Code><Message>It isn&#39;t there</Message></Error>";
        for (cause, expected) in [
            (
                format!("{}404 Not Found: {xml}", BEFORE_BODY[0]),
                "the store answers 404 Not Found: NoSuchBucket: It isn't there",
            ),
            (format!("{}{xml}", BEFORE_BODY[1]), "the store answers NoSuchBucket: It isn't there"),
            (format!("{}502 Bad Gateway: <html>\n<h1>no</h1>", BEFORE_BODY[0]), "the store answers 502 Bad Gateway"),
            (
                "invalid peer certificate: UnknownIssuer".into(),
                "invalid peer certificate: no trusted authority has signed it",
            ),
        ] {
            let error = std::io::Error::other(format!("{head}{cause}"));
            assert_eq!(describe(&error), format!("GET https://s/b: {expected}"));
        }
    }
}
