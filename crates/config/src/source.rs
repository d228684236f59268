//! Reads files and flags into a configuration, and again at a reload.
use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

use proconsul_server::Config;

use crate::{
    ConfigError, Format, Loaded, Mode, Warning, auto_config, check,
    client::Received,
    connect,
    files::{self, Directory},
    flags::Flags,
    from_hcl, from_json, gateways,
    internal::Parts,
    keys,
    settings::Settings,
    weak,
};

/// The files and flags that a configuration was read from.
#[derive(Clone)]
pub struct Source {
    paths: Vec<PathBuf>,
    flags: Flags,
    /// Content of `auto-config.json` as the running agent has it. Clones, and the sources of later reads, share it.
    received: Arc<Mutex<Option<Vec<u8>>>>,
}

impl Source {
    /// Reads the files again.
    ///
    /// # Errors
    /// The same as for [`read`](crate::read).
    pub fn read(&self) -> Result<Loaded, ConfigError> {
        let Self { paths, flags, received } = self;
        let mut loaded = load_with(paths, flags, Config::dev())?;
        let auto_config = loaded.client.as_ref().and_then(|client| client.enrollment.as_ref()?.auto_config.as_ref());
        let in_memory = received.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let received = match (auto_config, in_memory) {
            (Some(auto_config), Some(content)) => Received::parse(&auto_config.file, &content),
            (Some(auto_config), None) => Received::read(&auto_config.file)?,
            (None, _) => None,
        };
        if let Some(received) = received {
            loaded = valid(examine_over(Some(&received), paths, flags, Config::dev()))?;
        }
        loaded.check_certificates()?;
        loaded.check_https(flags.mode)?;
        loaded.parts.source = self.clone();
        Ok(loaded)
    }

    /// Makes later reads use this content in place of `auto-config.json`, which a failing disk may leave outdated or damaged.
    pub fn set_received(&self, content: Vec<u8>) {
        *self.received.lock().unwrap_or_else(PoisonError::into_inner) = Some(content);
    }
}

impl std::fmt::Debug for Source {
    /// Leaves out the flags, which may have secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Source").field("paths", &self.paths).finish_non_exhaustive()
    }
}

/// Does the same as [`read`](crate::read), with flags, which win over every file.
pub fn read_with(paths: &[PathBuf], mut flags: Flags) -> Result<Loaded, ConfigError> {
    flags.read_environment(std::env::var_os);
    if flags.mode != Mode::Clustered {
        flags.variables.retain(|(_, flag, _)| flag.key != "mixed_cluster_role");
    }
    Source { paths: paths.to_vec(), flags, received: Arc::default() }.read()
}

/// Does the same as [`load`](crate::load), with flags, which win over every file.
///
/// # Errors
/// The same as for [`load`](crate::load). A problem with a flag names the flag.
pub fn load_with(paths: &[PathBuf], flags: &Flags, base: Config) -> Result<Loaded, ConfigError> {
    valid(examine(paths, flags, base))
}

pub(crate) fn valid((loaded, mut errors): (Loaded, Vec<ConfigError>)) -> Result<Loaded, ConfigError> {
    match errors.len() {
        0 => Ok(loaded),
        1 => Err(errors.remove(0)),
        _ => Err(ConfigError::Several { errors }),
    }
}

/// Does the same as [`load_with`], but continues after errors: returns the configuration as far as it is valid, and all errors.
pub fn examine(paths: &[PathBuf], flags: &Flags, base: Config) -> (Loaded, Vec<ConfigError>) {
    examine_over(None, paths, flags, base)
}

pub(crate) fn examine_over(
    received: Option<&Received>,
    paths: &[PathBuf],
    flags: &Flags,
    base: Config,
) -> (Loaded, Vec<ConfigError>) {
    let mut settings = Settings::new(base);
    settings.is_agent = flags.is_agent;
    settings.enter(flags.mode);
    let mut warnings = Vec::new();
    let mut errors = Vec::new();
    if let Some(Received { file, json }) = received {
        errors.extend(apply(file, Format::Json, json, &mut settings, &mut warnings).err());
        settings.tls.take(&mut settings.current_file);
        // The servers' `acl.default_policy` may have changed since they sent it, so the agent goes on following them.
        settings.node.sets_default_policy = false;
    }
    let mut invalid_paths = Vec::new();
    for path in paths {
        let listed = if path.is_dir() { Directory::list(path, flags.format) } else { Ok(Directory::of_one(path)) };
        let directory = listed.unwrap_or_else(|error| {
            errors.push(error);
            Directory::default()
        });
        warnings.extend(directory.others.into_iter().map(Warning::unread_file));
        let earlier_errors = errors.len();
        for file in &directory.files {
            errors.extend(examine_file(file, flags.format, &mut settings, &mut warnings).err());
            settings.tls.take(&mut settings.current_file);
        }
        invalid_paths.extend((errors.len() > earlier_errors).then_some(path));
    }
    flags.apply(&mut settings, &mut warnings, &mut errors);
    let data_dir = settings.admin.data_dir.as_deref();
    let mut problems = Vec::from_iter(invalid_paths.into_iter().find_map(|path| files::holds_data(path, data_dir?)));
    settings.server.tls = settings.tls.build(&mut problems);
    settings.node.ecdh_curves = settings.tls.ecdh_curves();
    if settings.is_agent {
        settings.finish_agent_command();
    }
    settings.default_client();
    settings.default_bind();
    settings.expand_addresses(&mut problems, &mut warnings);
    settings.gossip.check_ports(&settings.server, &mut problems);
    let client = settings.finish_client(&flags.intro_token, &mut problems, &mut warnings);
    auto_config::check(&settings, &mut problems);
    settings.features.connect.token_dirs.clone_from(&settings.node.token_dirs);
    settings.agent.check_state_max_age = settings.node.check_state_max_age;
    connect::finish(&mut settings, &mut problems, &mut warnings);
    gateways::check(&settings, &mut problems);
    settings.finish_ports();
    settings.check_listeners(&mut problems);
    settings.finish_http();
    settings.finish_agent(&mut problems, &mut warnings);
    settings.finish_callers(client.is_some(), &mut warnings);
    settings.log.level.clone_from(&settings.log_level);
    settings.metrics.data_dir.clone_from(&settings.admin.data_dir);
    let cluster = settings.clustered(&mut problems, &mut warnings);
    if !problems.is_empty() {
        errors.push(ConfigError::Together { problems });
    }
    let Settings { server, features, grpc_max_conns_per_client, gossip, log_level, admin, tls, is_server, .. } =
        settings;
    let leave = gossip.leave;
    let gossip = gossip.build();
    (
        Loaded {
            server,
            features,
            grpc_max_conns_per_client,
            gossip,
            cluster,
            client,
            leave,
            log_level,
            admin,
            log: settings.log,
            metrics: settings.metrics,
            node: settings.node,
            warnings,
            is_server,
            tls,
            fingerprints: settings.fingerprints,
            parts: Parts {
                agent: settings.agent,
                watches: settings.watches,
                http: settings.http,
                dns: settings.dns,
                added_keys: settings.added_keys,
                restore: None,
                is_automatic_reload: false,
                source: Source { paths: paths.to_vec(), flags: flags.clone(), received: Arc::default() },
            },
        },
        errors,
    )
}

fn examine_file(
    file: &Path,
    format: Option<Format>,
    settings: &mut Settings,
    warnings: &mut Vec<Warning>,
) -> Result<(), ConfigError> {
    let format = format.or(Format::of(file)).ok_or_else(|| ConfigError::Extension { file: file.to_owned() })?;
    apply(file, format, &files::read(file)?, settings, warnings)
}

pub(crate) fn apply(
    file: &Path,
    format: Format,
    text: &str,
    settings: &mut Settings,
    warnings: &mut Vec<Warning>,
) -> Result<(), ConfigError> {
    if text.trim().is_empty() {
        return Ok(()); // an empty file is valid in both languages
    }
    let parsed = match format {
        Format::Hcl => from_hcl::parse(text),
        Format::Json => from_json::parse(text),
    };
    let mut root = parsed.map_err(|syntax| ConfigError::Syntax { file: file.to_owned(), syntax })?;
    weak::convert(&keys::TOP, &mut root.value);
    let mut checker = check::Checker::new(file, settings);
    checker.object(&keys::TOP, "", "", &root);
    warnings.append(&mut checker.warnings);
    if !checker.problems.is_empty() {
        return Err(ConfigError::Invalid { file: file.to_owned(), problems: checker.problems });
    }
    Ok(())
}
