//! A program calls a plugin that runs as its child process, over the child's standard input and output.
//!
//! `cargo run --example plugin` starts this same executable as the child.
use std::{env, process::Stdio};

use proconsul_rpc::{Client, Result, Server};
use tokio::{io, process::Command};

#[proconsul_rpc::service]
trait Plugin {
    async fn shout(&self, text: String) -> String;
}

struct Shouter;

impl Plugin for Shouter {
    async fn shout(&self, text: String) -> String {
        // The standard output is the connection, so a plugin logs to its standard error.
        eprintln!("the plugin shouts {text:?}");
        text.to_uppercase()
    }
}

/// Serves until the parent closes the pipes, or dies.
async fn child() -> Result<()> {
    let server = Server::builder().service(PluginServer::new(Shouter)).in_memory().await?;
    server.serve_connection(standard_streams()?).await?;
    Ok(())
}

#[cfg(unix)]
fn standard_streams() -> Result<impl io::AsyncRead + io::AsyncWrite> {
    use std::os::fd::AsFd;

    use tokio::net::unix::pipe;

    let input = pipe::Receiver::from_owned_fd(std::io::stdin().as_fd().try_clone_to_owned()?)?;
    let output = pipe::Sender::from_owned_fd(std::io::stdout().as_fd().try_clone_to_owned()?)?;
    Ok(io::join(input, output))
}

/// These work on every platform, at the cost of a thread for each.
#[cfg(not(unix))]
fn standard_streams() -> Result<impl io::AsyncRead + io::AsyncWrite> {
    Ok(io::join(io::stdin(), io::stdout()))
}

async fn parent() -> Result<()> {
    let mut child =
        Command::new(env::current_exe()?).arg("child").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let (from_child, to_child) = child.stdout.take().zip(child.stdin.take()).ok_or("the child has no pipes")?;
    let client = Client::builder().build_on(io::join(from_child, to_child)).await?;
    let reply = PluginClient::new(&client).shout("hello".into()).await?;
    assert_eq!(reply, "HELLO");

    // This closes the pipes, and so ends the child.
    drop(client);
    assert!(child.wait().await?.success());
    println!("the plugin has replied {reply:?}, and has ended");
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    if env::args().any(|argument| argument == "child") { child().await } else { parent().await }
}
