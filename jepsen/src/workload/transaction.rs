//! Random transactions on three keys, by `MULTI` or by a script. Two workloads send them.

use super::{current_key, maybe_earlier_key, member_key};
use crate::client::Client;

/// The names of the keys in the history.
const NAMES: [&str; 3] = ["x", "y", "z"];
const STEPS_MAX: u64 = 4;

/// Runs one command for each key. The arguments are the rest of the commands: `RPUSH 7`.
const SCRIPT: &str = "local replies = {} \
    for at, key in ipairs(KEYS) do \
        local words = {} \
        for word in string.gmatch(ARGV[at], '%S+') do table.insert(words, word) end \
        replies[at] = redis.call(words[1], key, unpack(words, 2)) \
    end \
    return replies";

/// The commands for the steps, without their keys. `?` stands for the value.
pub(super) struct Commands {
    pub(super) read: &'static str,
    pub(super) write: &'static str,
}

impl Commands {
    /// Runs one random transaction.
    pub(super) fn turn(&self, client: &mut Client, tag: &str) {
        if let Some(prefix) = maybe_earlier_key(client, tag) {
            self.read_all(client, &prefix);
            return;
        }
        let count = client.random.between(1, STEPS_MAX);
        let step = |_| (*client.random.choose(&NAMES), (client.random.below(2) == 0).then(|| client.unique_value()));
        let steps: Vec<(&str, Option<String>)> = (0..count).map(step).collect();
        let prefix = current_key(client, tag);
        self.run(client, &prefix, &steps);
    }

    /// Reads all keys that begin with `prefix`. Returns whether there was a reply.
    pub(super) fn read_all(&self, client: &mut Client, prefix: &str) -> bool {
        self.run(client, prefix, &NAMES.map(|name| (name, None)))
    }

    fn run(&self, client: &mut Client, prefix: &str, steps: &[(&str, Option<String>)]) -> bool {
        let is_script = client.random.below(2) == 0;
        let mut shown = vec![if is_script { "EVAL" } else { "MULTI" }.to_owned()];
        let (mut keys, mut commands) = (Vec::new(), Vec::new());
        for (name, value) in steps {
            keys.push(member_key(
                client,
                prefix,
                NAMES.iter().position(|known| known == name).expect("it is one of them"),
            ));
            shown.push(value.as_ref().map_or_else(|| (*name).to_owned(), |value| format!("{name}={value}")));
            commands.push(value.as_ref().map_or_else(|| self.read.to_owned(), |value| self.write.replace('?', value)));
        }
        let sent = client.now();
        let answer = if is_script {
            let count = keys.len().to_string();
            let arguments = keys.iter().chain(&commands).map(String::as_str);
            client.ask(prefix, &["EVAL", SCRIPT, &count].into_iter().chain(arguments).collect::<Vec<&str>>())
        } else {
            let mut commands: Vec<Vec<&str>> = commands.iter().map(|command| command.split(' ').collect()).collect();
            commands.iter_mut().zip(&keys).for_each(|(command, key)| command.insert(1, key));
            client.exec(prefix, &commands)
        };
        client.record(prefix, &shown.iter().map(String::as_str).collect::<Vec<&str>>(), sent, &answer);
        answer.is_reply()
    }
}
