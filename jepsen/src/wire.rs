//! One command on one connection of redis-rs, and what its reply means for the history.

use std::net::SocketAddr;
use std::time::Duration;

use redis::{Connection, ConnectionLike, IntoConnectionInfo, RedisConnectionInfo, RedisError, TlsCertificates, Value};
use serde_json::json;

use crate::history::Outcome;

/// The one error that means "it may have happened".
const UNCERTAIN: &str = "UNCERTAIN";

/// Opens a connection whose replies must come within `timeout`. Opening it may take half as long. With `certificates`, it uses TLS.
pub(crate) fn connect(
    node: SocketAddr,
    timeout: Duration,
    certificates: Option<TlsCertificates>,
) -> Result<Connection, RedisError> {
    let quiet = RedisConnectionInfo::default().set_skip_set_lib_name();
    let scheme = if certificates.is_some() { "rediss" } else { "redis" };
    let address = format!("{scheme}://{node}/").into_connection_info()?.set_redis_settings(quiet);
    let client = match certificates {
        Some(certificates) => redis::Client::build_with_tls(address, certificates)?,
        None => redis::Client::open(address)?,
    };
    let connection = client.get_connection_with_timeout(timeout / 2)?;
    connection.set_read_timeout(Some(timeout))?;
    connection.set_write_timeout(Some(timeout))?;
    Ok(connection)
}

/// Sends a command. Also returns whether the connection is still usable.
pub(crate) fn send(connection: &mut Connection, command: &[&str]) -> (Outcome, bool) {
    match connection.req_command(redis::cmd(command[0]).arg(&command[1..])) {
        Ok(reply) => (outcome_of(&reply), true),
        Err(error) if error.is_timeout() => (Outcome::Unknown("no answer in time".to_owned()), false),
        Err(error) => (Outcome::Unknown(format!("connection lost: {error}")), false),
    }
}

fn outcome_of(reply: &Value) -> Outcome {
    match (reply, json_of(reply)) {
        (_, Ok(json)) => Outcome::Reply(json),
        (Value::ServerError(error), Err(text)) if error.code() != UNCERTAIN => Outcome::Refused(text),
        // An error inside of the reply of EXEC says nothing about the other commands.
        (_, Err(text)) => Outcome::Unknown(text),
    }
}

/// Converts a reply to the JSON of the history, or returns the first error in it.
fn json_of(reply: &Value) -> Result<serde_json::Value, String> {
    Ok(match reply {
        Value::Nil => json!(null),
        Value::Okay => json!("OK"),
        Value::Int(number) => json!(number.to_string()),
        Value::BulkString(bytes) => json!(String::from_utf8_lossy(bytes)),
        Value::SimpleString(text) => json!(text),
        Value::Array(values) => values.iter().map(json_of).collect::<Result<_, _>>()?,
        Value::ServerError(error) => return Err(format!("{}: {}", error.code(), error.details().unwrap_or_default())),
        other => json!(format!("{other:?}")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plain_error_means_that_nothing_happened() {
        let outcome = |bytes: &str| outcome_of(&redis::parse_redis_value(bytes.as_bytes()).unwrap());
        assert_eq!(outcome("*2\r\n:7\r\n$-1\r\n"), Outcome::Reply(json!(["7", null])));
        assert_eq!(outcome("-MOVED 7 127.0.0.1:1\r\n"), Outcome::Refused("MOVED: 7 127.0.0.1:1".to_owned()));
        assert_eq!(outcome("-UNCERTAIN maybe\r\n"), Outcome::Unknown("UNCERTAIN: maybe".to_owned()));
        assert_eq!(outcome("*2\r\n+OK\r\n-ERR no\r\n"), Outcome::Unknown("ERR: no".to_owned()));
    }
}
