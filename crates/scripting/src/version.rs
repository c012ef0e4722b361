//! `redis.REDIS_VERSION` and `redis.REDIS_VERSION_NUM` in dialect V3. The replayed dialects keep Valkey's values.
//!
//! Compiled scripts cache these constants, and each thread has its own engines. So the version is set once for the
//! process.

use std::sync::OnceLock;

use mlua::{Result, Table};

static REPORTED: OnceLock<String> = OnceLock::new();

/// Converts a version such as `7.2.4` to `0x070204`. `None` if it has another form.
pub fn version_number(text: &str) -> Option<u32> {
    let part = |digits: &str| digits.parse::<u8>().ok().filter(|number| number.to_string() == digits);
    let parts: Vec<u8> = text.split('.').map(part).collect::<Option<_>>()?;
    let [major, minor, patch] = parts[..] else { return None };
    Some(u32::from_be_bytes([0, major, minor, patch]))
}

/// Sets the version of Redis that scripts see. Call it before the first script; later calls have no effect.
pub fn report_version(text: &str) {
    REPORTED.get_or_init(|| text.to_owned());
}

/// Puts the version into the table `redis` of these globals.
pub(crate) fn install(globals: &Table) -> Result<()> {
    let Some(text) = REPORTED.get() else { return Ok(()) };
    let api: Table = globals.raw_get("redis")?;
    api.set_readonly(false);
    api.raw_set("REDIS_VERSION", text.as_str())?;
    api.raw_set("REDIS_VERSION_NUM", version_number(text))?;
    api.set_readonly(true);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_has_three_small_numbers() {
        assert_eq!(version_number("8.2.13"), Some(0x08_02_0d));
        for wrong in ["", "8", "8.2", "8.2.3.4", "8.2.256", "8.2.+3", "8.02.3", "8.2.3-rc1", "8..3"] {
            assert_eq!(version_number(wrong), None, "{wrong}");
        }
    }
}
