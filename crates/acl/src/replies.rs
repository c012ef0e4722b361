//! The replies to ACL CAT, ACL DRYRUN and ACL GENPASS. [`Users`] and [`User`] write the replies about users, and
//! [`crate::AclLog`] writes the reply to ACL LOG.
//!
//! [`User`]: crate::User

use commands::{CommandError, ModuleTable, categories, resolve_with};
use keyspace::parse_integer;
use resp::{ArgumentRanges, Arguments, Reply, parse_stored, write_command};

use crate::catalog::catalog;
use crate::password::hexadecimal;
use crate::users::Users;

/// An error shows at most this many bytes of an unknown category's name.
const SHOWN_BYTES_MAX: usize = 128;
/// The maximum and the default length of a password from ACL GENPASS, in bits.
const PASSWORD_BITS_MAX: i64 = 4096;
const PASSWORD_BITS: i64 = 256;

/// Writes the reply to `ACL CAT [category]`: the categories, or the commands of one.
pub fn write_categories(category: Option<&[u8]>, modules: &ModuleTable, reply: &mut Reply) {
    let Some(category) = category else {
        reply.array(categories().count());
        return categories().for_each(|category| reply.bulk(&category[1..]));
    };
    let is_it = |known: &&str| known.as_bytes()[1..].eq_ignore_ascii_case(category);
    let Some(category) = categories().find(is_it) else {
        let shown = String::from_utf8_lossy(&category[..category.len().min(SHOWN_BYTES_MAX)]);
        return reply.error(format!("ERR Unknown category '{shown}'"));
    };
    let members = catalog()
        .commands()
        .map(|row| row.spec)
        .chain(modules.rows())
        .filter(|spec| spec.categories().contains(&category));
    let names: Vec<String> = members.map(|spec| spec.name.to_ascii_lowercase()).collect();
    reply.array(names.len());
    names.iter().for_each(|name| reply.bulk(name));
}

/// Writes the reply to `ACL DRYRUN username command [argument ...]`. `database` is the one that the calling client has
/// selected.
pub fn write_dry_run(
    users: &Users,
    modules: &ModuleTable,
    arguments: Arguments<'_>,
    database: usize,
    reply: &mut Reply,
) {
    let name = arguments.get(2).unwrap_or_default();
    let Some(user) = users.find(name) else {
        return reply.error(format!("ERR User '{}' not found", String::from_utf8_lossy(name)));
    };
    let (mut bytes, mut ranges) = (Vec::new(), ArgumentRanges::new());
    write_command(&mut bytes, arguments.between(3..arguments.len()));
    let call = parse_stored(&bytes, &mut ranges).expect("just written");
    let spec = match resolve_with(call, || modules.lookup(call.name())) {
        Ok(spec) => spec,
        Err(CommandError::UnknownCommand { .. } | CommandError::UnknownSubcommand { .. }) => {
            return reply.error(format!("ERR Command '{}' not found", String::from_utf8_lossy(call.name())));
        }
        Err(error) => return reply.error(error.to_string()),
    };
    match user.check(spec, call, database) {
        Ok(()) => reply.ok(),
        Err(refusal) => reply.bulk(refusal.explanation(user, spec, call)),
    }
}

/// Writes the reply to `ACL GENPASS [bits]`: a password of hexadecimal digits, from random numbers.
pub fn write_password(bits: Option<&[u8]>, mut random: impl FnMut() -> u64, reply: &mut Reply) {
    let bits = match bits.map_or(Some(PASSWORD_BITS), parse_integer) {
        None => return reply.error("ERR value is not an integer or out of range"),
        Some(bits) if !(1..=PASSWORD_BITS_MAX).contains(&bits) => {
            return reply.error(format!(
                "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to \
                 {PASSWORD_BITS_MAX}"
            ));
        }
        Some(bits) => usize::try_from(bits).expect("it is small"),
    };
    let digits: String = (0..bits.div_ceil(64)).map(|_| hexadecimal(&random().to_le_bytes())).collect();
    reply.bulk(&digits[..bits.div_ceil(4)]);
}
