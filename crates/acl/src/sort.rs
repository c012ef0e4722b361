//! SORT reads keys that its arguments do not name. It builds their names from the patterns after BY and GET.

use commands::{Flags, Spec};
use resp::Arguments;

use crate::user::User;

const BY: &str = "ERR BY option of SORT denied due to insufficient ACL permissions.";
const GET: &str = "ERR GET option of SORT denied due to insufficient ACL permissions.";

impl User {
    /// Checks the BY and GET patterns of a SORT, and returns the error if the user may not use them. Only a user who
    /// may read every key may use patterns. Returns `None` for all other commands.
    pub fn sort_refusal(&self, spec: &Spec, arguments: Arguments<'_>, database: usize) -> Option<&'static str> {
        if self.is_unrestricted() || !spec.flags.contains(Flags::KEY_PATTERNS) {
            return None;
        }
        first_pattern(arguments).filter(|_| !self.may_read_all_keys(spec, arguments, database))
    }
}

/// Finds the first BY or GET option that reads other keys, and returns its ACL error. Options after an invalid option
/// are ignored.
fn first_pattern(arguments: Arguments<'_>) -> Option<&'static str> {
    let mut position = 2;
    while let Some(option) = arguments.get(position) {
        let is = |word: &str| option.eq_ignore_ascii_case(word.as_bytes());
        let value = arguments.get(position + 1);
        position += match value {
            _ if is("asc") || is("desc") || is("alpha") => 1,
            Some(_) if is("limit") => 3,
            Some(_) if is("store") => 2,
            Some(pattern) if is("by") => match pattern.contains(&b'*') {
                true => return Some(BY),
                false => 2,
            },
            Some(_) if is("get") => return Some(GET),
            _ => return None,
        };
    }
    None
}

#[cfg(test)]
mod tests {
    use resp::{ArgumentRanges, parse_stored, write_command};

    use super::*;
    use crate::{PubSubDefault, Users};

    #[test]
    fn patterns_need_the_right_to_read_every_key() {
        let ask = |rules: &[&str], line: &str| {
            let rules = rules.iter().map(|rule| rule.as_bytes());
            let user = Users::default().changed(b"ann", rules, PubSubDefault::default()).unwrap();
            let (mut bytes, mut ranges) = (Vec::new(), ArgumentRanges::new());
            write_command(&mut bytes, line.split(' ').collect::<Vec<_>>());
            let arguments = parse_stored(&bytes, &mut ranges).unwrap();
            user.sort_refusal(commands::resolve(arguments).unwrap(), arguments, 0)
        };
        let some = ["~a*", "+sort", "+sort_ro", "+get"];
        for (line, expected) in [
            ("SORT a BY w_*", Some(BY)),
            ("SORT a BY nosort", None),
            ("SORT a BY nosort GET #", Some(GET)),
            ("SORT_RO a LIMIT 0 1 DESC get x", Some(GET)),
            ("SORT a FOO BY w_*", None),
            ("SORT a STORE by GET", None),
            ("GET a", None),
        ] {
            assert_eq!(ask(&some, line), expected, "{line}");
        }
        assert_eq!(ask(&["%R~*", "+sort"], "SORT a BY w_* GET #"), None);
    }
}
