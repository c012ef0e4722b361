//! The directives that control COMMANDLOG, SLOWLOG, LATENCY, INFO latencystats and the version that is reported.
//!
//! The `as` casts in the setters are lossless, because each value is checked against the directive's range first.

use super::percentiles::percentiles;
use crate::params::{DirectiveScope, Param, ParamKind};
use crate::table::{INT_MAX, integer};

pub(crate) const SLOW_FROM: Param = Param::new(
    "slowlog-log-slower-than",
    DirectiveScope::Node,
    integer(-1, i64::MAX, |s| s.slowlog_log_slower_than_us, |s, v| s.slowlog_log_slower_than_us = v),
    "10000",
    "Execution time in microseconds above which SLOWLOG records a command; -1 for never.",
)
.alias("commandlog-execution-slower-than");

pub(crate) const SLOW_COUNT: Param = Param::new(
    "slowlog-max-len",
    DirectiveScope::Node,
    integer(0, u32::MAX as i64, |s| s.slowlog_max_len.into(), |s, v| s.slowlog_max_len = v as u32),
    "128",
    "Maximum number of SLOWLOG entries.",
)
.alias("commandlog-slow-execution-max-len");

pub(crate) const LARGE_REQUEST_FROM: Param = Param::new(
    "commandlog-request-larger-than",
    DirectiveScope::Node,
    integer(-1, i64::MAX, |s| s.commandlog_request_from_bytes, |s, v| s.commandlog_request_from_bytes = v),
    "1048576",
    "Request size in bytes above which COMMANDLOG records a command; -1 for never.",
);

pub(crate) const LARGE_REQUEST_COUNT: Param = Param::new(
    "commandlog-large-request-max-len",
    DirectiveScope::Node,
    integer(0, i64::MAX, |s| s.commandlog_request_max_len as i64, |s, v| s.commandlog_request_max_len = v as u64),
    "128",
    "Maximum number of COMMANDLOG entries for large requests.",
);

pub(crate) const LARGE_REPLY_FROM: Param = Param::new(
    "commandlog-reply-larger-than",
    DirectiveScope::Node,
    integer(-1, i64::MAX, |s| s.commandlog_reply_from_bytes, |s, v| s.commandlog_reply_from_bytes = v),
    "1048576",
    "Reply size in bytes above which COMMANDLOG records a command; -1 for never.",
);

pub(crate) const LARGE_REPLY_COUNT: Param = Param::new(
    "commandlog-large-reply-max-len",
    DirectiveScope::Node,
    integer(0, i64::MAX, |s| s.commandlog_reply_max_len as i64, |s, v| s.commandlog_reply_max_len = v as u64),
    "128",
    "Maximum number of COMMANDLOG entries for large replies.",
);

pub(crate) const ARGUMENT_COUNT: Param = Param::new(
    "slowlog-entry-max-argc",
    DirectiveScope::Node,
    integer(2, INT_MAX, |s| s.slowlog_entry_max_argc.into(), |s, v| s.slowlog_entry_max_argc = v as u32),
    "32",
    "Maximum number of arguments in a SLOWLOG or COMMANDLOG entry.",
);

pub(crate) const ARGUMENT_BYTES: Param = Param::new(
    "slowlog-entry-max-string-len",
    DirectiveScope::Node,
    integer(
        1,
        i64::MAX,
        |s| s.slowlog_entry_max_string_bytes as i64,
        |s, v| s.slowlog_entry_max_string_bytes = v as u64,
    ),
    "128",
    "Maximum bytes of one argument in a SLOWLOG or COMMANDLOG entry.",
);

pub(crate) const SPIKE_FROM: Param = Param::new(
    "latency-monitor-threshold",
    DirectiveScope::Node,
    integer(
        0,
        u32::MAX as i64,
        |s| s.latency_monitor_threshold_ms.into(),
        |s, v| s.latency_monitor_threshold_ms = v as u32,
    ),
    "0",
    "Execution time in milliseconds at which LATENCY records a spike; 0 for never.",
);

pub(crate) const TRACKING: Param = Param::new(
    "latency-tracking",
    DirectiveScope::Node,
    ParamKind::Flag { get: |s| s.latency_tracking, set: |s, v| s.latency_tracking = v },
    "yes",
    "Whether command latencies are tracked for LATENCY HISTOGRAM and INFO latencystats.",
);

pub(crate) const PERCENTILES: Param = Param::new(
    "latency-tracking-info-percentiles",
    DirectiveScope::Node,
    ParamKind::Words {
        usage: "percentage ...",
        get: |s| {
            let shown: Vec<String> = s.latency_tracking_percentiles.iter().map(ToString::to_string).collect();
            vec![shown.join(" ")]
        },
        set: |s, w| percentiles(w).map(|all| s.latency_tracking_percentiles = all),
    },
    "50 99 99.9",
    "The latency percentiles that INFO latencystats shows.",
);

pub(crate) const REDIS_VERSION: Param = Param::new(
    "redis-version",
    DirectiveScope::Node,
    ParamKind::Text { get: |s| &s.redis_version, set: |s, v| s.redis_version = v },
    commands::REDIS_VERSION,
    "The version of Redis that INFO, HELLO and scripts report. Clients choose their features by it; the server's \
     behaviour does not change.",
)
.checked(check_version)
.fixed();

fn check_version(text: &str) -> Result<(), &'static str> {
    shard::version_number(text).map(drop).ok_or("A version has three numbers from 0 to 255, such as 7.2.4")
}
