//! `proconsul login` and `logout`.
mod aws; // bearer tokens for the auth method aws-iam

use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::Path,
};

use anyhow::{Context, Result, ensure};
use clap::Args;
use proconsul_structs::Token;
use serde_json::json;

use super::go_flags::pair;
use crate::{
    api::{QueryFlags, Request},
    input::file_or_stdin,
};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Name of the auth method.
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    method: String,
    /// Type of the auth method. It is not needed.
    #[arg(long = "type", value_name = "TYPE")]
    method_type: Option<String>,
    /// File with the proof of identity, such as a JWT.
    #[arg(long, value_name = "FILE", default_value = "", hide_default_value = true)]
    bearer_token_file: String,
    /// File to write the new token's secret to. Only its owner can read it.
    #[arg(long, value_name = "FILE", default_value = "", hide_default_value = true)]
    token_sink_file: String,
    /// Metadata for the token's description; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    meta: Vec<(String, String)>,
    #[command(flatten)]
    aws: aws::Flags,
    #[command(flatten)]
    http: QueryFlags,
}

pub(super) async fn login(flags: &Arguments) -> Result<()> {
    ensure!(!flags.method.is_empty(), "Missing required '-method' flag");
    ensure!(!flags.token_sink_file.is_empty(), "Missing required '-token-sink-file' flag");
    let meta: BTreeMap<_, _> = flags.meta.iter().cloned().collect();
    let body = json!({"AuthMethod": flags.method, "BearerToken": bearer_token(flags).await?, "Meta": meta});
    // A login takes no ACL token, and CONSUL_HTTP_TOKEN_FILE often names the file that it is about to write.
    let token = flags.http.client_with(Token::default())?.json(Request::post("/v1/acl/login").json(&body)).await;
    let token = token.context("Error logging in")?;
    let secret = token["SecretID"].as_str().context("Error logging in: the response has no token")?;
    let path = Path::new(&flags.token_sink_file);
    replace(path, secret).with_context(|| format!("Error writing token to file sink: {}", path.display()))
}

async fn bearer_token(Arguments { bearer_token_file: path, aws, .. }: &Arguments) -> Result<String> {
    aws.check()?;
    if aws.aws_auto_bearer_token {
        ensure!(path.is_empty(), "Cannot use '-bearer-token-file' flag with '-aws-auto-bearer-token'");
        return aws.bearer_token().await.context("Error with aws-iam auth method");
    }
    ensure!(!path.is_empty(), "Missing required '-bearer-token-file' flag");
    let token = file_or_stdin(Path::new(path))?.trim().to_owned();
    ensure!(!token.is_empty(), "No bearer token found in {path}");
    Ok(token)
}

/// Replaces a file atomically, so that its readers see the old secret or the new one.
fn replace(path: &Path, secret: &str) -> io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    DirBuilder::new().recursive(true).mode(0o755).create(folder)?;
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(format!("-{}.tmp", uuid::Uuid::new_v4()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let written =
        file.write_all(secret.as_bytes()).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&temporary, path));
    written.inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    File::open(folder)?.sync_all()
}

pub(super) async fn logout(flags: &QueryFlags) -> Result<()> {
    flags.client()?.json(Request::post("/v1/acl/logout")).await.map(drop).context("Error destroying token")
}
