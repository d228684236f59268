//! Binds TCP ports and Unix sockets.
use std::{
    fs, io,
    net::{SocketAddr, TcpListener},
    os::{
        fd::OwnedFd,
        unix::{
            fs::{FileTypeExt, MetadataExt, PermissionsExt, chown},
            net::UnixListener,
        },
    },
    path::{Path, PathBuf},
    time::Duration,
};

use socket2::{Domain, SockAddr, SockRef, Socket, TcpKeepalive, Type};

use super::ListenError;
use crate::{Address, UnixSocketPermissions};

/// Number of connections that the kernel queues until they are accepted.
const BACKLOG: i32 = 4096;

/// Interval of TCP keepalive probes, which end the blocking queries of a client that has vanished.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// A listening socket that no runtime knows yet.
pub(super) enum BoundSocket {
    Tcp(TcpListener),
    Unix(UnixListener, SocketFile),
}

/// The file of a Unix socket. Dropping it removes the file, unless another process has replaced it.
pub(super) struct SocketFile {
    path: PathBuf,
    inode: u64,
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if fs::symlink_metadata(&self.path).is_ok_and(|file| file.ino() == self.inode) {
            // A file that stays is replaced at the next start.
            let _ = fs::remove_file(&self.path);
        }
    }
}

impl BoundSocket {
    /// Returns the socket, and its address with the port that the operating system chose.
    pub(super) fn bind(address: &Address, permissions: &UnixSocketPermissions) -> Result<(Self, Address), ListenError> {
        let bound = match address {
            Address::Tcp(tcp) => bind_tcp(*tcp).and_then(|listener| {
                let port = listener.local_addr()?.port();
                Ok((Self::Tcp(listener), Address::Tcp(SocketAddr::new(tcp.ip(), port))))
            }),
            Address::Unix(path) => bind_unix(path, Ownership::parse(permissions)?).map(|unix| (unix, address.clone())),
        };
        bound.map_err(|cause| ListenError::Bind { address: address.clone(), cause })
    }
}

/// Accepted connections inherit `TCP_NODELAY` and keepalive from the listener.
fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = proconsul_mux::internal::listen::tcp(address, BACKLOG)?;
    let options = SockRef::from(&listener);
    options.set_tcp_nodelay(true)?;
    options.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))?;
    Ok(listener)
}

fn bind_unix(path: &Path, ownership: Ownership) -> io::Result<BoundSocket> {
    // An empty file is a placeholder for the socket. Any other file makes the bind fail.
    if fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket() || (file.is_file() && file.len() == 0))
    {
        tracing::warn!(path = %path.display(), "replacing socket");
        fs::remove_file(path)?;
    }
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SockAddr::unix(path)?)?;
    let file = SocketFile { path: path.into(), inode: fs::symlink_metadata(path)?.ino() };
    // Nobody can connect before `listen`, so nobody connects under the default permissions.
    ownership.apply(path)?;
    socket.listen(BACKLOG)?;
    Ok(BoundSocket::Unix(OwnedFd::from(socket).into(), file))
}

impl UnixSocketPermissions {
    /// Sets the owner and the mode of a socket that another listener of the process has created.
    ///
    /// # Errors
    /// A field is invalid, or the process may not make the change.
    pub fn apply(&self, path: &Path) -> io::Result<()> {
        Ownership::parse(self).map_err(io::Error::other)?.apply(path)
    }
}

/// [`UnixSocketPermissions`] as numbers.
struct Ownership {
    user: Option<u32>,
    group: Option<u32>,
    mode: Option<u32>,
}

impl Ownership {
    fn apply(self, path: &Path) -> io::Result<()> {
        if self.user.is_some() || self.group.is_some() {
            chown(path, self.user, self.group)?;
        }
        self.mode.map_or(Ok(()), |mode| fs::set_permissions(path, fs::Permissions::from_mode(mode)))
    }

    fn parse(permissions: &UnixSocketPermissions) -> Result<Self, ListenError> {
        let field = |key: &str, text: &str, expected: &str, parse: fn(&str) -> Option<u32>| {
            let invalid = || ListenError::Settings(format!("unix_sockets.{key} is {text:?}: write {expected}"));
            if text.is_empty() { Ok(None) } else { parse(text).map(Some).ok_or_else(invalid) }
        };
        Ok(Self {
            user: field("user", &permissions.user, "a numeric ID, or the name of a user", user_id)?,
            group: field("group", &permissions.group, "a numeric ID", |text| text.parse().ok())?,
            mode: field("mode", &permissions.mode, "an octal number such as \"0660\"", |text| {
                u32::from_str_radix(text, 8).ok()
            })?,
        })
    }
}

fn user_id(user: &str) -> Option<u32> {
    user.parse().ok().or_else(|| Some(nix::unistd::User::from_name(user).ok()??.uid.as_raw()))
}
