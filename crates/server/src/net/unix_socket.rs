//! The socket of `unixsocket`: a file through which programs on this machine connect.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use node::config::Settings;
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, bind, listen, socket_with};

/// Removes the file of a listening socket when it is dropped.
pub(crate) struct UnixSocket {
    path: PathBuf,
}

/// Opens the socket of `unixsocket` with the permissions of `unixsocketperm`, if it is configured.
pub(crate) fn open(settings: &Settings) -> anyhow::Result<Option<(UnixListener, UnixSocket)>> {
    if settings.unixsocket.is_empty() {
        return Ok(None);
    }
    let path = PathBuf::from(&settings.unixsocket);
    remove_stale_socket(&path)?;
    let failed = || format!("cannot listen on the unixsocket {}: correct unixsocket", path.display());
    let listener = listen_at(&path, settings.unixsocketperm, settings.tcp_backlog).with_context(failed)?;
    Ok(Some((listener, UnixSocket { path })))
}

/// Removes the socket file of a server that was killed. Leaves any other file, and the socket of a running server.
fn remove_stale_socket(path: &Path) -> anyhow::Result<()> {
    let Ok(found) = fs::symlink_metadata(path) else { return Ok(()) };
    if !found.file_type().is_socket() {
        bail!(
            "cannot listen on the unixsocket {}: there is another file; remove it, or correct unixsocket",
            path.display()
        );
    }
    if UnixStream::connect(path).is_ok() {
        bail!(
            "cannot listen on the unixsocket {}: another process does; stop it, or choose another unixsocket",
            path.display()
        );
    }
    fs::remove_file(path).with_context(|| format!("removing the left unixsocket {}", path.display()))
}

fn listen_at(path: &Path, permissions: u32, backlog: u32) -> io::Result<UnixListener> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
    crate::process::umask::create_shared(path, 0o777, || Ok(bind(&socket, &SocketAddrUnix::new(path)?)?))?;
    // Set the permissions BEFORE any client can connect.
    if permissions != 0 {
        fs::set_permissions(path, Permissions::from_mode(permissions))?;
    }
    listen(&socket, i32::try_from(backlog).unwrap_or(i32::MAX))?;
    Ok(UnixListener::from(socket))
}

impl Drop for UnixSocket {
    fn drop(&mut self) {
        // Ignore the error: the file may already be removed.
        let _ = fs::remove_file(&self.path);
    }
}
