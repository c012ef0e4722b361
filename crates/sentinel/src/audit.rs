//! The events that the clients of a Sentinel cause in the audit log.

/// Adds a line with this event and these fields to the audit log.
pub type RecordAudit = Box<dyn Fn(&str, &[(&str, &str)])>;

/// A login or a command that waits for its result.
pub(crate) struct AuditEvent {
    pub(crate) name: &'static str,
    /// Empty for an unknown user, whose name may be a mistyped password.
    pub(crate) user: String,
    /// Empty for a login. Arguments are left out, because SENTINEL SET may carry a password.
    pub(crate) command: String,
}

impl AuditEvent {
    /// Records the event, with the result that the reply shows.
    pub(crate) fn record(&self, record: &RecordAudit, address: &str, reply: &[u8]) {
        let code = reply.strip_prefix(b"-").and_then(|error| error.split(u8::is_ascii_whitespace).next());
        let (result, error) = match code.map(|code| str::from_utf8(code).unwrap_or("ERR")) {
            None => ("ok", ""),
            Some("NOPERM" | "WRONGPASS") => ("denied", ""),
            Some(code) => ("error", code),
        };
        let mut fields = vec![("port", "sentinel"), ("address", address), ("user", &self.user)];
        fields.extend([("command", self.command.as_str()), ("result", result), ("error", error)]);
        fields.retain(|(_, text)| !text.is_empty());
        record(self.name, &fields);
    }
}
