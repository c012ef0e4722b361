//! Full resynchronization of a change feed consumer: the shard's data as an RDB file, which is sent while it is
//! encoded.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rdb::{FileContents, FileOptions};
use tokio::sync::{mpsc, oneshot};

use crate::persistence::stream_state::StreamKeyTarget;
use crate::service::Service;

/// The size of the chunks in which the RDB file is encoded.
const CHUNK_BYTES: usize = 256 << 10;
/// How many chunks may wait for the connection.
const CHUNKS_AHEAD_MAX: usize = 4;
/// How often a copy that waits for its consumer looks at the node's memory.
const CHECK_MEMORY_EVERY: Duration = Duration::from_millis(20);

/// An RDB file that a dedicated thread encodes for a consumer. Dropping this value stops the thread.
pub(crate) struct FullCopy {
    /// The length of the file, if it was requested. Computing the length takes as long as encoding the file.
    pub(crate) length: oneshot::Receiver<u64>,
    /// The encoded chunks of the RDB file, in order, and then `None`. The channel closes earlier if the node has no memory
    /// for the copies that writes cause meanwhile.
    pub(crate) chunks: mpsc::Receiver<Option<Vec<u8>>>,
}

impl Service {
    /// Starts a thread that encodes an RDB file. `measured` and `sent` must hold the same data: `measured` is only used
    /// to compute the file's length, if `wants_length` is set.
    ///
    /// # Errors
    /// If no thread can be started.
    pub(crate) fn encode_copy(
        &self,
        [measured, sent]: [FileContents; 2],
        options: FileOptions,
        target: StreamKeyTarget,
        wants_length: bool,
    ) -> io::Result<FullCopy> {
        let (found, length) = oneshot::channel();
        let (chunk, chunks) = mpsc::channel(CHUNKS_AHEAD_MAX);
        let memory = Arc::clone(&self.stats.memory);
        let view = memory.open_view();
        let encode = async move {
            if wants_length {
                let (mut writer, mut bytes) = (target.writer(measured, &options), 0);
                while let Some(chunk) = writer.next_chunk(CHUNK_BYTES) {
                    bytes += chunk.len() as u64;
                    if found.is_closed() {
                        return;
                    }
                }
                // If the receiver is gone, sending the first chunk fails and ends the work.
                let _ = found.send(bytes);
            } else {
                drop(measured);
            }
            let mut writer = target.writer(sent, &options);
            target.report_file(&writer);
            while let Some(bytes) = writer.next_chunk(CHUNK_BYTES) {
                if chunk.send(Some(bytes)).await.is_err() {
                    return;
                }
            }
            drop(chunk.send(None).await);
        };
        let work = async move {
            let shortage = async {
                while !memory.is_short_for_views() {
                    tokio::time::sleep(CHECK_MEMORY_EVERY).await;
                }
            };
            tokio::select! {
                biased;
                () = encode => (),
                () = shortage => (),
            }
            drop(view);
        };
        self.persistence.saving.threads.submit(Box::new(move || Box::pin(work)))?;
        Ok(FullCopy { length, chunks })
    }
}
