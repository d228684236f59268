//! Unix sockets with restricted access, and loopback ports.
use std::{
    fmt,
    fs::{self, File, OpenOptions, Permissions, TryLockError},
    io,
    net::{Ipv4Addr, SocketAddr},
    os::unix::{
        fs::{FileTypeExt, OpenOptionsExt, PermissionsExt},
        net::UnixStream,
    },
    path::{Path, PathBuf},
};

use tokio::net::{TcpListener, UnixListener, UnixSocket};

use crate::{Token, guard::Guard, socket_path::SocketPath};

/// Connections that wait to be accepted.
const BACKLOG: u32 = 64;

/// Place of a new admin listener, which no other machine can reach.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listen {
    /// A unix socket, made with mode 0600. Clients that can open it may change things.
    Unix(PathBuf),
    /// This port of 127.0.0.1; 0: the operating system chooses. Changes require the token.
    Loopback(u16),
}

/// Address of an admin listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// A unix socket.
    Unix(PathBuf),
    /// An address of the loopback.
    Tcp(SocketAddr),
}

/// `unix:/path/to/admin.sock` or `http://127.0.0.1:8310`.
impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
            Self::Tcp(address) => write!(f, "http://{address}"),
        }
    }
}

/// An admin listener could not be bound.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BindError {
    /// Another process serves there.
    #[error("{} is the admin socket of a server that is running: stop it, or give this server a separate data_dir", .0.display())]
    InUse(PathBuf),
    /// A file that is no socket is in its place.
    #[error("{} is in the way of the admin socket and is not a socket: move it away", .0.display())]
    InTheWay(PathBuf),
    /// The operating system refused the socket.
    #[error("admin socket {}: {cause}", .path.display())]
    Unix {
        /// Path of the socket, or of its lock.
        path: PathBuf,
        /// Error of the operating system.
        cause: io::Error,
    },
    /// The operating system refused the port.
    #[error("admin listener on 127.0.0.1:{port}: {cause}; ports.admin sets another port, and -1 none")]
    Tcp {
        /// The port.
        port: u16,
        /// Error of the operating system.
        cause: io::Error,
    },
}

impl BindError {
    /// Returns whether another process or file has the place.
    pub fn is_in_use(&self) -> bool {
        match self {
            Self::InUse(_) | Self::InTheWay(_) => true,
            Self::Unix { cause, .. } | Self::Tcp { cause, .. } => cause.kind() == io::ErrorKind::AddrInUse,
        }
    }
}

/// An admin listener that is bound and not served yet: clients that connect wait for [`Admin::serve`].
#[derive(Debug)]
pub struct Admin {
    pub(crate) listener: Listener,
    pub(crate) guard: Guard,
    address: Address,
}

#[derive(Debug)]
pub(crate) enum Listener {
    Unix { listener: UnixListener, _own: OwnSocket },
    Tcp(TcpListener),
}

impl Admin {
    /// Binds the listener. Changes over TCP require `token`.
    ///
    /// The socket of a server that has died is replaced. A lock file beside the socket, named as the socket and `.lock`, shows
    /// whether its server lives; it stays.
    ///
    /// # Errors
    /// The place is taken, or the operating system refuses. Nothing but the lock file is left behind then.
    ///
    /// # Panics
    /// Outside of a tokio runtime with I/O.
    pub async fn bind(listen: Listen, token: Token) -> Result<Self, BindError> {
        match listen {
            Listen::Unix(path) => {
                let (listener, _own) = bind_unix(&path, Some(0o600))?;
                let address = Address::Unix(path);
                Ok(Self { listener: Listener::Unix { listener, _own }, guard: Guard::for_unix_socket(), address })
            }
            Listen::Loopback(port) => {
                let failed = |cause| BindError::Tcp { port, cause };
                let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(failed)?;
                let address = listener.local_addr().map_err(failed)?;
                let guard = Guard::for_loopback(address.port(), token);
                Ok(Self { listener: Listener::Tcp(listener), guard, address: Address::Tcp(address) })
            }
        }
    }

    /// Address of the listener, with the port that the system chose.
    pub fn address(&self) -> &Address {
        &self.address
    }
}

/// Owner of a socket file. When it is dropped, the file is removed, and then its lock is released.
#[derive(Debug)]
pub struct OwnSocket {
    path: PathBuf,
    _lock: File,
}

impl Drop for OwnSocket {
    fn drop(&mut self) {
        // Another process may have removed it already.
        let _gone = fs::remove_file(&self.path);
    }
}

/// Binds a unix socket. `mode` says who may connect; without it the process's umask does. A socket that does not listen yet takes no
/// connections, and it does not listen before its mode is set. A lock file is made beside it: see [`Admin::bind`].
///
/// # Errors
/// See [`Admin::bind`].
///
/// # Panics
/// Outside of a tokio runtime with I/O.
pub fn bind_unix(path: &Path, mode: Option<u32>) -> Result<(UnixListener, OwnSocket), BindError> {
    let failed = |cause| BindError::Unix { path: path.to_owned(), cause };
    let lock = lock(path)?;
    clear(path)?;
    let socket = UnixSocket::new_stream().map_err(failed)?;
    SocketPath::of(path).and_then(|short| socket.bind(&short.path)).map_err(failed)?;
    let own = OwnSocket { path: path.to_owned(), _lock: lock };
    if let Some(mode) = mode {
        fs::set_permissions(path, Permissions::from_mode(mode)).map_err(failed)?;
    }
    let listener = socket.listen(BACKLOG).map_err(failed)?;
    Ok((listener, own))
}

/// Takes the lock that a server holds as long as it lives. Unlike the socket's file, it is released by the system when the server dies.
fn lock(path: &Path) -> Result<File, BindError> {
    let mut beside = path.as_os_str().to_owned();
    beside.push(".lock");
    let failed = |cause| BindError::Unix { path: PathBuf::from(&beside), cause };
    let options = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).clone();
    let file = options.open(&beside).map_err(failed)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(BindError::InUse(path.to_owned())),
        Err(TryLockError::Error(cause)) => Err(failed(cause)),
    }
}

/// Removes the socket of a dead server. A process that answers there without the lock is not a proconsul server, and keeps its
/// socket.
fn clear(path: &Path) -> Result<(), BindError> {
    let failed = |cause| BindError::Unix { path: path.to_owned(), cause };
    let kind = match fs::symlink_metadata(path) {
        Ok(found) => found.file_type(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(cause) => return Err(failed(cause)),
    };
    if !kind.is_socket() {
        return Err(BindError::InTheWay(path.to_owned()));
    }
    match SocketPath::of(path).and_then(|short| UnixStream::connect(&short.path)) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => fs::remove_file(path).map_err(failed),
        Err(cause) => Err(failed(cause)),
        Ok(_answered) => Err(BindError::InUse(path.to_owned())),
    }
}

#[cfg(test)]
mod tests;
