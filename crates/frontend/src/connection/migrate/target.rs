//! The connection to the target of a MIGRATE: sends RESTORE and DEL, and reads the replies.

use std::io;
use std::time::Duration;

use commands::MigrateArgs;
use platform::{Connect, DynStream};
use resp_client::{Client, Error, Limits};
use shard::Precondition;

use super::{DumpedKey, Refusal};

/// The longest reply that the target may send, in bytes.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

const LOST_WRITING: &str = "IOERR error or timeout writing to target instance";
const LOST_READING: &str = "IOERR error or timeout reading from target instance";

/// A client of the target server. It connects when there is something to send.
pub(super) struct TargetClient<'a> {
    connect: Connect,
    migration: &'a MigrateArgs,
    target: Option<Target>,
    /// The first error that the target replied for a key.
    refused: Option<Refusal>,
}

/// An open connection to the target.
struct Target(Client<DynStream>);

impl<'a> TargetClient<'a> {
    pub(super) fn new(connect: Connect, migration: &'a MigrateArgs) -> Self {
        Self { connect, migration, target: None, refused: None }
    }

    /// The first error that the target replied for a key, if there was one.
    pub(super) fn refused(self) -> Option<Refusal> {
        self.refused
    }

    async fn connect(&mut self) -> Result<&mut Target, Refusal> {
        if self.target.is_none() {
            self.target = Some(Target::open(self.connect, self.migration).await?);
        }
        Ok(self.target.as_mut().expect("just opened"))
    }

    /// Restores keys at the target. Returns the keys that the target accepted, and an error if the connection was lost.
    /// In that case the target may have accepted other keys, too.
    pub(super) async fn restore(
        &mut self,
        packed: &[DumpedKey],
        replaces: bool,
    ) -> (Vec<Precondition>, Option<Refusal>) {
        let target = match self.connect().await {
            Ok(target) => target,
            Err(why) => return (Vec::new(), Some(why)),
        };
        let (mut accepted, mut refused, mut lost) = (Vec::new(), None, None);
        let mut sent = 0;
        for key in packed {
            if let Err(why) = target.send(&key.restoring(replaces)).await {
                lost = Some(why);
                break;
            }
            sent += 1;
        }
        for DumpedKey { condition, .. } in &packed[..sent] {
            match target.answer().await {
                Ok(None) => accepted.push(condition.clone()),
                Ok(Some(refusal)) => refused = refused.or(Some(refusal)),
                Err(why) => {
                    lost = lost.or(Some(why));
                    break;
                }
            }
        }
        if lost.is_some() {
            self.target = None;
        }
        self.refused = self.refused.take().or(refused);
        (accepted, lost)
    }

    /// Deletes restored keys at the target. Retries once if the connection is lost.
    pub(super) async fn delete(&mut self, keys: &[Vec<u8>]) -> Result<(), Refusal> {
        if keys.is_empty() {
            return Ok(());
        }
        let mut deleted = self.try_delete(keys).await;
        if deleted.is_err() {
            self.target = None;
            deleted = self.try_delete(keys).await;
        }
        let refusal = deleted.unwrap_or_else(Some);
        refusal.map_or(Ok(()), |why| Err(format!("{why} (it may still have a key that was deleted here meanwhile)")))
    }

    /// Sends DEL for each key, without a retry. Returns the target's first error reply, if any.
    async fn try_delete(&mut self, keys: &[Vec<u8>]) -> Result<Option<Refusal>, Refusal> {
        let target = self.connect().await?;
        // One command for each key: the keys may be in different slots.
        let mut bytes = Vec::new();
        keys.iter().for_each(|key| resp::write_command(&mut bytes, [b"DEL", &key[..]]));
        target.send(&bytes).await?;
        let mut refused = None;
        for _ in keys {
            refused = refused.or(target.answer().await?);
        }
        Ok(refused)
    }
}

impl DumpedKey {
    /// Encodes the RESTORE command for this key.
    fn restoring(&self, replaces: bool) -> Vec<u8> {
        let ttl_ms = self.ttl_ms.to_string();
        let mut words = vec![&b"RESTORE"[..], &self.condition.key, ttl_ms.as_bytes(), &self.payload];
        if replaces {
            words.push(b"REPLACE");
        }
        let mut bytes = Vec::new();
        resp::write_command(&mut bytes, words);
        bytes
    }
}

impl Target {
    async fn open(connect: Connect, migration: &MigrateArgs) -> Result<Self, Refusal> {
        let timeout = Duration::from_millis(migration.timeout_ms);
        let connecting = connect(hostport::join(&migration.host, &migration.port));
        let stream = match tokio::time::timeout(timeout, connecting).await {
            Ok(Ok(stream)) => stream,
            // Reply as Redis does, which notices a refused connection only when it writes.
            Ok(Err(why)) if why.kind() == io::ErrorKind::ConnectionRefused => return Err(LOST_WRITING.to_owned()),
            Ok(Err(_)) | Err(_) => return Err("IOERR error or timeout connecting to the client".to_owned()),
        };
        let limits =
            Limits { read_timeout: Some(timeout), write_timeout: Some(timeout), reply_bytes_max: ANSWER_BYTES_MAX };
        let mut target = Self(Client::new(stream, limits));
        let mut greeting = Vec::new();
        if !migration.credentials.is_empty() {
            greeting.push([&[b"AUTH".to_vec()], &migration.credentials[..]].concat());
        }
        greeting.push(vec![b"SELECT".to_vec(), migration.database.to_string().into_bytes()]);
        let mut bytes = Vec::new();
        greeting.iter().for_each(|words| resp::write_command(&mut bytes, words));
        target.send(&bytes).await?;
        for _ in &greeting {
            if let Some(refusal) = target.answer().await? {
                return Err(refusal);
            }
        }
        Ok(target)
    }

    async fn send(&mut self, bytes: &[u8]) -> Result<(), Refusal> {
        self.0.write(bytes).await.map_err(|_| LOST_WRITING.to_owned())
    }

    /// Reads the target's next reply. Returns `Some` with the error text if it is an error reply.
    async fn answer(&mut self) -> Result<Option<Refusal>, Refusal> {
        match self.0.reply().await {
            Ok(_) => Ok(None),
            Err(Error::Refused(line)) => Ok(Some(format!("ERR Target instance replied with error: {line}"))),
            Err(_) => Err(LOST_READING.to_owned()),
        }
    }
}
