//! A node's own ACL tokens: set while it runs, and persisted in Consul's file `acl-tokens.json`.
use std::{
    collections::BTreeMap,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::Arc,
};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_admin::view::{AgentTokenRequest, AgentTokenSet};
use proconsul_backend::CallError;
use proconsul_raft::storage::{FileSystem, read_file, write_durably};
use proconsul_services::{
    Rights, Services,
    acl::{AclSettings, AclTokens},
};
use proconsul_structs::Token;
use proconsul_types::WireText;
use tokio::sync::watch;

/// Secrets by their keys in `acl.tokens`: the content of the file.
type Persisted = BTreeMap<String, String>;

/// Token for services in an agent's configuration files. The node keeps it for its agent.
const REGISTRATION: &str = "config_file_service_registration";

/// The ACLs of a node: a server's resolver, or a client agent's.
#[doc(hidden)]
pub trait NodeAcls: Send + Sync + 'static {
    /// Returns the node's own tokens.
    fn tokens(&self) -> Arc<AclTokens>;

    /// Replaces the node's own tokens.
    fn set_tokens(&self, tokens: AclTokens);

    /// Resolves a token to its permissions.
    fn rights<'a>(&'a self, token: &'a Token) -> BoxFuture<'a, Result<Rights, CallError>>;
}

impl NodeAcls for Services {
    fn tokens(&self) -> Arc<AclTokens> {
        self.acl.tokens()
    }

    fn set_tokens(&self, tokens: AclTokens) {
        self.acl.set_tokens(tokens);
    }

    fn rights<'a>(&'a self, token: &'a Token) -> BoxFuture<'a, Result<Rights, CallError>> {
        Box::pin(async move { self.context.rights(Some(token)).await.map_err(|fault| CallError::Failed(fault.text)) })
    }
}

/// Setter of a node's tokens. Its methods block on the disk.
pub(crate) struct AgentTokens {
    pub(crate) acls: Arc<dyn NodeAcls>,
    pub(crate) settings: AclSettings,
    /// Orders changes, so that the file and the tokens in use agree.
    changing: Mutex<()>,
    /// The token [`REGISTRATION`], if it was set at run time or is persisted.
    registration: Mutex<Option<Token>>,
    changes: watch::Sender<()>,
}

impl AgentTokens {
    pub(crate) fn new(acls: Arc<dyn NodeAcls>, settings: &AclSettings) -> Arc<Self> {
        Arc::new(Self {
            acls,
            settings: settings.clone(),
            changing: Mutex::new(()),
            // An unreadable file has failed the start already.
            registration: Mutex::new(persisted_registration(settings).unwrap_or_default()),
            changes: watch::Sender::new(()),
        })
    }

    /// Returns the token for services in configuration files, if it was set at run time or is persisted.
    pub(crate) fn registration(&self) -> Option<Token> {
        self.registration.lock().clone()
    }

    /// Subscribes to changes of any token.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Sets one token, after it is on disk if tokens are persisted.
    pub(crate) fn set(&self, AgentTokenRequest { kind, secret }: AgentTokenRequest) -> Result<AgentTokenSet, String> {
        let settings = &self.settings;
        if !settings.enabled {
            return Err(WireText::ACL_DISABLED.to_string());
        }
        let _changing = self.changing.lock();
        let mut tokens = AclTokens::clone(&self.acls.tokens());
        match field(&mut tokens, &kind) {
            Some(token) => *token = Token::new(secret.as_str()),
            None if kind == REGISTRATION => {}
            None => return Err(format!("Token {kind:?} is unknown")),
        }
        let file = file(settings);
        if let Some(path) = &file {
            persist(path, &kind, secret.clone()).map_err(|error| format!("the token is not set: {error}"))?;
        }
        self.acls.set_tokens(tokens);
        if kind == REGISTRATION {
            *self.registration.lock() = Some(Token::new(secret));
        }
        self.changes.send_replace(());
        tracing::info!(kind, persisted = file.is_some(), "an ACL token of this node is set");
        Ok(AgentTokenSet { persisted: file.is_some() })
    }

    /// Replaces all tokens by the configured and the persisted ones.
    pub(crate) fn reload(&self, configured: AclTokens) -> io::Result<()> {
        let _changing = self.changing.lock();
        let settings = &self.settings;
        let (tokens, registration) = (with_persisted(settings, configured)?, persisted_registration(settings)?);
        self.acls.set_tokens(tokens);
        *self.registration.lock() = registration;
        self.changes.send_replace(());
        Ok(())
    }
}

/// Overrides configured tokens by the persisted ones.
pub(crate) fn with_persisted(settings: &AclSettings, mut tokens: AclTokens) -> io::Result<AclTokens> {
    let Some(path) = file(settings) else { return Ok(tokens) };
    for (kind, secret) in read(&path)? {
        let Some(token) = field(&mut tokens, &kind) else { continue };
        if !token.is_anonymous() {
            tracing::warn!(kind, file = %path.display(), "a persisted token overrides the token in acl.tokens");
        }
        *token = Token::new(secret);
    }
    Ok(tokens)
}

fn persisted_registration(settings: &AclSettings) -> io::Result<Option<Token>> {
    let Some(path) = file(settings) else { return Ok(None) };
    Ok(read(&path)?.remove(REGISTRATION).map(Token::new))
}

fn field<'t>(tokens: &'t mut AclTokens, kind: &str) -> Option<&'t mut Token> {
    match kind {
        "default" => Some(&mut tokens.default),
        "agent" => Some(&mut tokens.agent),
        "agent_recovery" => Some(&mut tokens.agent_recovery),
        "replication" => Some(&mut tokens.replication),
        "dns" => Some(&mut tokens.dns),
        _ => None,
    }
}

/// Path of the file; `None`: tokens are not persisted.
fn file(settings: &AclSettings) -> Option<PathBuf> {
    let directory = settings.data_dir.as_ref().filter(|_| settings.enabled && settings.enable_token_persistence)?;
    Some(directory.join("acl-tokens.json"))
}

fn read(path: &Path) -> io::Result<Persisted> {
    let Some(text) = read_file(&FileSystem, path)? else { return Ok(Persisted::new()) };
    // The parser's own error may quote a secret.
    let mut persisted: Persisted = serde_json::from_slice(&text).map_err(|_| {
        let why = format!("{} is no JSON object of secrets: correct the file, or remove it", path.display());
        io::Error::new(ErrorKind::InvalidData, why)
    })?;
    persisted.retain(|_, secret| !secret.is_empty());
    if let Some(under_older_name) = persisted.remove("agent_master") {
        persisted.entry("agent_recovery".to_owned()).or_insert(under_older_name);
    }
    Ok(persisted)
}

fn persist(path: &Path, kind: &str, secret: String) -> io::Result<()> {
    let mut persisted = read(path)?;
    persisted.insert(kind.to_owned(), secret);
    persisted.retain(|_, secret| !secret.is_empty());
    write_durably(&FileSystem, path, &serde_json::to_vec(&persisted)?)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn persisted_tokens_override_configured_ones_on_request() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("acl-tokens.json");
        let mut settings = AclSettings::default();
        (settings.enabled, settings.data_dir) = (true, Some(directory.path().into()));
        (settings.tokens.agent, settings.tokens.dns) = (Token::new("set"), Token::new("set"));
        let secrets = |settings: &AclSettings| {
            let AclTokens { agent, dns, agent_recovery, .. } = with_persisted(settings, settings.tokens.clone())?;
            io::Result::Ok([agent, dns, agent_recovery].map(|token| token.reveal().to_string()))
        };
        fs::write(&path, r#"{"agent":"a","dns":"","agent_master":"r","config_file_service_registration":"c"}"#)?;
        assert_eq!(secrets(&settings)?, ["set", "set", ""]);
        settings.enable_token_persistence = true;
        assert_eq!(secrets(&settings)?, ["a", "set", "r"]);

        persist(&path, "agent_recovery", String::new())?;
        assert_eq!(fs::read_to_string(&path)?, r#"{"agent":"a","config_file_service_registration":"c"}"#);

        fs::write(&path, r#""s3cret""#)?;
        let error = secrets(&settings).expect_err("no object").to_string();
        assert!(error.contains("acl-tokens.json") && !error.contains("s3cret"), "{error}");
        Ok(())
    }
}
