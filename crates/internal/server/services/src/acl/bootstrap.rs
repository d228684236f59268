//! `ACL.BootstrapTokens`: the first management token, and another one for an operator who can write to the leader's data directory.
use std::{
    fs::{self, File},
    io::{self, Read},
    path::Path,
    sync::Arc,
};

use proconsul_netrpc::Fault;
use proconsul_state::{
    Entry, Tables,
    acl::{BuiltinPolicy, token_hash},
};
use proconsul_structs::{
    Token,
    acl::{AclInitialTokenBootstrapRequest, AclLink, AclToken, AclTokenBootstrapRequest},
};
use proconsul_types::WireText;

use super::{
    gate::now,
    initialization::initialize,
    names::{RESERVED_PREFIX, new_id},
    token_writer::{is_in_use, read_back},
};
use crate::{Failure, Rights, Services, call::faults::require, methods::catalog::register::check_uuid};

/// File in the data directory that allows one more bootstrap. It holds the index of the last one.
const RESET_FILE: &str = "acl-bootstrap-reset";
/// Bytes of that file that are read.
const RESET_BYTES_MAX: u64 = 256;

pub(super) async fn bootstrap(
    services: Arc<Services>,
    _: Rights,
    request: AclInitialTokenBootstrapRequest,
) -> Result<AclToken, Failure> {
    require!(services.is_primary(), "{}", WireText::ACL_DISABLED);
    // No caller may get ahead of the initial management token of a new cluster.
    initialize(&services).await.map_err(|fault| services.context.forward_if_deposed(fault))?;
    let reset_index = services.context.store.snapshot().acl_bootstrap_index();
    let file = services.context.data_dir.as_ref().map(|directory| directory.join(RESET_FILE));
    let allowed = tokio::task::spawn_blocking(move || take_permit(file.as_deref(), reset_index));
    allowed.await.map_err(|_| WireText::SHUTTING_DOWN)??;
    let secret = free_secret(&services.context.store.snapshot(), request.bootstrap_secret)?;
    let token = management_token("Bootstrap Token (Global Management)", secret);
    let accessor = token.accessor_id.clone();
    services.commit(Entry::AclBootstrap(Box::new(AclTokenBootstrapRequest { token, reset_index }))).await?;
    tracing::info!(%accessor, "ACLs are bootstrapped");
    Ok(read_back(&services, &accessor)?)
}

/// New global token with all permissions.
pub(super) fn management_token(description: &str, secret_id: Token) -> AclToken {
    let token = AclToken {
        accessor_id: new_id(),
        secret_id,
        description: description.into(),
        policies: Some(vec![AclLink { id: BuiltinPolicy::MANAGEMENT.id.into(), ..AclLink::default() }]),
        create_time: now(),
        ..AclToken::default()
    };
    AclToken { hash: Some(token_hash(&token)), ..token }
}

/// Checks that this is the first bootstrap, or that the file names the `last` one. Removes the file then.
fn take_permit(file: Option<&Path>, last: u64) -> Result<(), Fault> {
    if last != 0 {
        let named = file.and_then(|file| reported(file, read_index(file))).unwrap_or(0);
        require!(named != 0, "{} (reset index: {last})", WireText::ACL_BOOTSTRAP_NOT_ALLOWED);
        require!(named == last, "Invalid bootstrap reset index (specified {named}, reset index: {last})");
    }
    if let Some(file) = file {
        reported(file, fs::remove_file(file));
    }
    Ok(())
}

/// Reads the number with which a file begins.
fn read_index(file: &Path) -> io::Result<u64> {
    let text = io::read_to_string(File::open(file)?.take(RESET_BYTES_MAX))?;
    let digits = text.trim_start().split(|character: char| !character.is_ascii_digit()).next();
    digits.and_then(|digits| digits.parse().ok()).ok_or_else(|| io::Error::other("it does not begin with an index"))
}

/// Logs any failure but that the file is missing.
fn reported<T>(file: &Path, result: io::Result<T>) -> Option<T> {
    if let Some(error) = result.as_ref().err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
        tracing::warn!(file = %file.display(), %error, "the reset file of the ACL bootstrap cannot be read or removed");
    }
    result.ok()
}

/// Checks a secret that the caller has chosen, or draws one.
fn free_secret(at: &Tables, chosen: Token) -> Result<Token, Fault> {
    let secret = chosen.reveal();
    if secret.is_empty() {
        return Ok(Token::new(new_id()));
    }
    check_uuid(secret).map_err(Fault::answer)?;
    let is_taken = is_in_use(at, secret) || secret.starts_with(RESERVED_PREFIX.as_bytes());
    require!(!is_taken, "Provided token cannot be used because a token with that secret already exists.");
    Ok(chosen)
}
