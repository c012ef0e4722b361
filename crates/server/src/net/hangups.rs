//! Tells any thread which clients have closed their sockets, before their I/O threads notice it.
//!
//! One epoll instance watches all these sockets for hangups. So a probe needs no descriptor, and keeps no socket open.

use std::collections::BTreeMap;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::{Mutex, MutexGuard, PoisonError};

use node::HangupProbe;
use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};

const EVENTS_AT_ONCE: usize = 64;

struct Hangups {
    epoll: Option<OwnedFd>,
    last_token: u64,
    /// Whether each watched socket has hung up, by token.
    sockets: BTreeMap<u64, bool>,
}

fn hangups() -> MutexGuard<'static, Hangups> {
    static HANGUPS: Mutex<Hangups> = Mutex::new(Hangups { epoll: None, last_token: 0, sockets: BTreeMap::new() });
    HANGUPS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Watches a socket until it is closed. `None` if the system has no resources for that now.
pub(super) fn probe(socket: impl AsFd) -> Option<HangupProbe> {
    let hangups = &mut *hangups();
    hangups.epoll = hangups.epoll.take().or_else(|| epoll::create(CreateFlags::CLOEXEC).ok());
    hangups.last_token += 1;
    let data = EventData::new_u64(hangups.last_token);
    epoll::add(hangups.epoll.as_ref()?, socket, data, EventFlags::RDHUP | EventFlags::ONESHOT).ok()?;
    hangups.sockets.insert(hangups.last_token, false);
    let token = Token(hangups.last_token);
    Some(Box::new(move || token.has_hung_up()))
}

struct Token(u64);

impl Token {
    fn has_hung_up(&self) -> bool {
        let Hangups { epoll: Some(instance), sockets, .. } = &mut *hangups() else { return false };
        let mut buffer = [MaybeUninit::<epoll::Event>::uninit(); EVENTS_AT_ONCE];
        // Each socket has one event at most, so this ends.
        while let Ok((events, _)) = epoll::wait(&*instance, &mut buffer, Some(&Timespec::default()))
            && !events.is_empty()
        {
            for data in events.iter().map(|event| event.data) {
                sockets.entry(data.u64()).and_modify(|has_hung_up| *has_hung_up = true);
            }
        }
        sockets[&self.0]
    }
}

impl Drop for Token {
    fn drop(&mut self) {
        hangups().sockets.remove(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn a_probe_sees_only_the_hangup_of_its_client_and_also_behind_unread_input() {
        let (servers, mut clients): (Vec<_>, Vec<_>) =
            (0..2 * EVENTS_AT_ONCE).map(|_| UnixStream::pair().unwrap()).unzip();
        let probes: Vec<_> = servers.iter().map(|socket| probe(socket).unwrap()).collect();
        clients.iter_mut().for_each(|client| client.write_all(b"PING").unwrap());
        assert!(!probes.iter().any(|probe| probe()));
        clients[1..].iter().for_each(|client| client.shutdown(std::net::Shutdown::Both).unwrap());
        assert!(probes[1..].iter().rev().all(|probe| probe()) && !probes[0]());
    }
}
