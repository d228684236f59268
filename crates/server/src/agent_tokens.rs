//! A node's own ACL tokens: set while it runs, and persisted in Consul's file `acl-tokens.json`.
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proconsul_admin::view::{AgentTokenRequest, AgentTokenSet};
use proconsul_backend::CallError;
use proconsul_os::{SAVE_WAIT_MAX, Saver, Saving, set_aside};
use proconsul_raft::{internal::write_durably, storage::FileSystem};
use proconsul_services::{
    Rights, Services,
    acl::{AclSettings, AclTokens},
};
use proconsul_structs::Token;
use proconsul_types::WireText;
use tokio::{sync::watch, task::spawn_blocking, time::timeout};

use crate::cluster::data_dir::read_side_file;

/// Secrets by their keys in `acl.tokens`: the content of the file.
type Persisted = BTreeMap<String, String>;

const FILE: &str = "acl-tokens.json";

/// Token for services in an agent's configuration files. The node keeps it for its agent.
const REGISTRATION: &str = "config_file_service_registration";

/// The ACLs of a node: a server's resolver, or a client agent's.
pub trait NodeAcls: Send + Sync + 'static {
    /// Returns the node's own tokens.
    fn tokens(&self) -> Arc<AclTokens>;

    /// Replaces the node's own tokens.
    fn set_tokens(&self, tokens: AclTokens);

    /// Resolves a token to its permissions.
    fn rights<'a>(&'a self, token: &'a Token) -> BoxFuture<'a, Result<Rights, CallError>>;

    /// Returns the auditor of the admin listeners; `None`: the audit log is off.
    fn auditor(&self) -> Option<proconsul_backend::audit::Auditor> {
        None
    }
}

impl NodeAcls for Services {
    fn auditor(&self) -> Option<proconsul_backend::audit::Auditor> {
        self.features.admin_audit.clone().map(|log| self.acl.auditor(log))
    }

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

/// Setter of a node's tokens. A token takes effect whatever the state of the disk, since the old token may be revoked already.
pub(crate) struct AgentTokens {
    pub(crate) acls: Arc<dyn NodeAcls>,
    pub(crate) settings: AclSettings,
    /// `None`: tokens are not persisted.
    file: Option<PathBuf>,
    /// What the file holds once it is saved. Its lock orders changes, so that the file and the tokens in use agree.
    persisted: Mutex<Persisted>,
    saver: Saver,
    /// The token [`REGISTRATION`], if it was set at run time or is persisted.
    registration: Mutex<Option<Token>>,
    changes: watch::Sender<()>,
}

impl AgentTokens {
    pub(crate) fn new(acls: Arc<dyn NodeAcls>, settings: &AclSettings, data_dir: Option<&Path>) -> Arc<Self> {
        let file = file(settings, data_dir);
        // `with_persisted` has reported a damaged file already.
        let persisted = file.as_ref().and_then(|path| read(path).ok()).unwrap_or_default();
        Arc::new(Self {
            acls,
            settings: settings.clone(),
            file,
            registration: Mutex::new(registration_of(&persisted)),
            persisted: Mutex::new(persisted),
            saver: Saver::new(FILE),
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

    /// Sets one token, and waits until it is on disk if tokens are persisted. If that fails, the token is in effect nevertheless.
    pub(crate) async fn set(&self, request: AgentTokenRequest) -> Result<AgentTokenSet, String> {
        let Some(saving) = self.apply(request)? else { return Ok(AgentTokenSet { persisted: false }) };
        saving.wait(SAVE_WAIT_MAX).await.map_err(|error| error.in_effect_text())?;
        Ok(AgentTokenSet { persisted: true })
    }

    fn apply(&self, AgentTokenRequest { kind, secret }: AgentTokenRequest) -> Result<Option<Saving>, String> {
        if !self.settings.enabled {
            return Err(WireText::ACL_DISABLED.to_string());
        }
        let mut persisted = self.persisted.lock();
        let mut tokens = AclTokens::clone(&self.acls.tokens());
        match field(&mut tokens, &kind) {
            Some(token) => *token = Token::new(secret.as_str()),
            None if kind == REGISTRATION => {}
            None => return Err(format!("Token {kind:?} is unknown")),
        }
        let saving = self.file.clone().map(|path| {
            persisted.insert(kind.clone(), secret.clone());
            persisted.retain(|_, secret| !secret.is_empty());
            let content = persisted.clone();
            self.saver.save(move || write_durably(&FileSystem, &path, &serde_json::to_vec(&content)?))
        });
        self.acls.set_tokens(tokens);
        if kind == REGISTRATION {
            *self.registration.lock() = Some(Token::new(secret));
        }
        self.changes.send_replace(());
        tracing::info!(kind, persisted = saving.is_some(), "an ACL token of this node is set");
        Ok(saving)
    }

    /// Replaces all tokens by the configured and the persisted ones. The file counts only if it is up to date and readable; otherwise
    /// the persisted tokens stay as they are.
    pub(crate) async fn reload(&self, configured: AclTokens) {
        let changes = self.changes();
        let up_to_date = {
            let _no_change_in_progress = self.persisted.lock();
            self.file.clone().filter(|_| self.saver.is_saved())
        };
        let mut in_file = None;
        if let Some(path) = up_to_date {
            let reading = async { timeout(SAVE_WAIT_MAX, spawn_blocking(move || read(&path))).await?? };
            match reading.await {
                Ok(tokens) => in_file = Some(tokens),
                Err(error) => {
                    tracing::warn!(file = FILE, %error, "failed to read the persisted tokens; they stay as they are")
                }
            }
        }
        let mut persisted = self.persisted.lock();
        if let Some(in_file) = in_file.filter(|_| matches!(changes.has_changed(), Ok(false))) {
            *persisted = in_file;
        }
        self.acls.set_tokens(overridden(configured, &persisted));
        *self.registration.lock() = registration_of(&persisted);
        self.changes.send_replace(());
    }
}

/// Returns the configured tokens, overridden by the persisted ones. A damaged file is set aside.
pub(crate) fn with_persisted(settings: &AclSettings, data_dir: Option<&Path>) -> AclTokens {
    let persisted = file(settings, data_dir).and_then(|path| {
        let remedy = "acl.tokens is in effect: set the other tokens again with `proconsul acl set-agent-token`";
        read(&path).inspect_err(|error| set_aside(&path, &format_args!("{error}; {remedy}"))).ok()
    });
    overridden(settings.tokens.clone(), &persisted.unwrap_or_default())
}

fn overridden(mut tokens: AclTokens, persisted: &Persisted) -> AclTokens {
    for (kind, secret) in persisted {
        let Some(token) = field(&mut tokens, kind) else { continue };
        if !token.is_anonymous() {
            tracing::warn!(kind, file = FILE, "a persisted token overrides the token in acl.tokens");
        }
        *token = Token::new(secret.as_str());
    }
    tokens
}

fn registration_of(persisted: &Persisted) -> Option<Token> {
    persisted.get(REGISTRATION).cloned().map(Token::new)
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
fn file(settings: &AclSettings, data_dir: Option<&Path>) -> Option<PathBuf> {
    let directory = data_dir.filter(|_| settings.enabled && settings.enable_token_persistence)?;
    Some(directory.join(FILE))
}

fn read(path: &Path) -> io::Result<Persisted> {
    let Some(text) = read_side_file(path)? else { return Ok(Persisted::new()) };
    // The parser's own error may quote a secret.
    let mut persisted: Persisted =
        serde_json::from_slice(&text).map_err(|_| io::Error::other("it is no JSON object of secrets"))?;
    persisted.retain(|_, secret| !secret.is_empty());
    if let Some(under_older_name) = persisted.remove("agent_master") {
        persisted.entry("agent_recovery".to_owned()).or_insert(under_older_name);
    }
    Ok(persisted)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;

    impl NodeAcls for Mutex<AclTokens> {
        fn tokens(&self) -> Arc<AclTokens> {
            Arc::new(self.lock().clone())
        }

        fn set_tokens(&self, tokens: AclTokens) {
            *self.lock() = tokens;
        }

        fn rights<'a>(&'a self, _: &'a Token) -> BoxFuture<'a, Result<Rights, CallError>> {
            unreachable!("no token is resolved")
        }
    }

    /// Returns settings with configured agent and DNS tokens, and the path of a file with this content.
    fn with_file(directory: &TempDir, content: &str) -> (AclSettings, PathBuf) {
        let path = directory.path().join(FILE);
        fs::write(&path, content).unwrap();
        let mut settings = AclSettings::default();
        (settings.enabled, settings.enable_token_persistence) = (true, true);
        (settings.tokens.agent, settings.tokens.dns) = (Token::new("set"), Token::new("set"));
        (settings, path)
    }

    fn start(settings: &AclSettings, file: &Path) -> Arc<AgentTokens> {
        AgentTokens::new(Arc::new(Mutex::new(with_persisted(settings, file.parent()))), settings, file.parent())
    }

    fn secrets(tokens: &AgentTokens) -> [String; 3] {
        let AclTokens { agent, dns, agent_recovery, .. } = &*tokens.acls.tokens();
        [agent, dns, agent_recovery].map(|token| token.reveal().to_string())
    }

    #[tokio::test]
    async fn persisted_tokens_override_configured_ones_on_request() {
        let directory = TempDir::new().unwrap();
        let content = r#"{"agent":"a","dns":"","agent_master":"r","config_file_service_registration":"c"}"#;
        let (mut settings, path) = with_file(&directory, content);
        let tokens = start(&settings, &path);
        assert_eq!(secrets(&tokens), ["a", "set", "r"]);
        tokens.set(AgentTokenRequest { kind: "agent_recovery".into(), secret: String::new() }).await.unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), r#"{"agent":"a","config_file_service_registration":"c"}"#);
        settings.enable_token_persistence = false;
        assert_eq!(secrets(&start(&settings, &path)), ["set", "set", ""]);
    }

    #[tokio::test]
    async fn a_damaged_file_changes_nothing_at_a_reload_and_is_set_aside_at_a_start() {
        for damage in ["", r#""s3cret""#] {
            let directory = TempDir::new().unwrap();
            let (settings, path) = with_file(&directory, r#"{"agent":"a"}"#);
            let tokens = start(&settings, &path);
            fs::write(&path, damage).unwrap();
            assert!(!read(&path).unwrap_err().to_string().contains("s3cret"));
            tokens.reload(settings.tokens.clone()).await;
            assert_eq!(secrets(&tokens), ["a", "set", ""]);
            assert_eq!(secrets(&start(&settings, &path)), ["set", "set", ""]);
            assert_eq!(fs::read_to_string(path.with_extension("json.damaged")).unwrap(), damage);
        }
    }

    #[tokio::test]
    async fn an_unsaved_token_is_in_effect_outlasts_a_reload_and_is_saved_later() {
        let directory = TempDir::new().unwrap();
        let (settings, path) = with_file(&directory, r#"{"agent":"old"}"#);
        let obstacle = path.with_extension("json.tmp");
        fs::create_dir(&obstacle).unwrap();
        let tokens = start(&settings, &path);
        let error = tokens.set(AgentTokenRequest { kind: "agent".into(), secret: "new".into() }).await.unwrap_err();
        assert!(error.contains("in effect, but not saved"), "{error}");
        tokens.reload(settings.tokens.clone()).await;
        assert_eq!(secrets(&tokens), ["new", "set", ""]);
        fs::remove_dir(obstacle).unwrap();
        while !tokens.saver.is_saved() {
            tokio::time::sleep(proconsul_os::RETRY_INTERVAL / 10).await;
        }
        assert_eq!(secrets(&start(&settings, &path)), ["new", "set", ""]);
    }
}
