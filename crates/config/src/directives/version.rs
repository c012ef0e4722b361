//! The directive that names the version of Redis which the server reports.

use crate::params::{DirectiveScope, Param, ParamKind};

pub(crate) const REDIS_VERSION: Param = Param::new(
    "redis-version",
    DirectiveScope::Node,
    ParamKind::Text { get: |s| &s.redis_version, set: |s, v| s.redis_version = v },
    commands::REDIS_VERSION,
    "The version of Redis that INFO, HELLO and scripts report. Clients choose their features by it; the server's \
     behaviour does not change.",
)
.checked(check)
.fixed();

fn check(text: &str) -> Result<(), &'static str> {
    shard::version_number(text).map(drop).ok_or("A version has three numbers from 0 to 255, such as 7.2.4")
}
