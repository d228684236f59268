//! `proconsul validate`: checks configuration files as `agent` and `server` would read them.
use std::{fmt, path::PathBuf, time::SystemTime};

use anyhow::Result;
use clap::Args;
use proconsul_server::Config;
use proconsul_tls::Expiry;
use serde_json::{Value, json};

use crate::{
    config::{self, ConfigError, Format, Mode, PlacedProblem, Warning, internal::Flags},
    print,
};

/// Arguments of `proconsul validate`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Configuration files, or directories of them, in the order of `server`.
    #[arg(value_name = "FILE", required = true)]
    pub(crate) files: Vec<PathBuf>,
    /// Format of all files, regardless of their extensions.
    #[arg(long, value_name = "FORMAT")]
    pub(crate) config_format: Option<Format>,
    /// Print errors only.
    #[arg(long)]
    pub(crate) quiet: bool,
}

/// Error of files with which a server would not start.
#[derive(Debug)]
struct Invalid(Vec<PlacedProblem>);

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let problems = self.0.len();
        write!(f, "Config validation failed: {problems} {}", if problems == 1 { "problem" } else { "problems" })?;
        self.0.iter().try_for_each(|problem| write!(f, "\n{problem}"))
    }
}

impl std::error::Error for Invalid {}

pub(crate) fn run(arguments: &Arguments, json: bool) -> Result<()> {
    let mut flags = Flags { mode: Mode::Validate, format: arguments.config_format, ..Flags::default() };
    flags.read_environment(std::env::var_os);
    let (mut loaded, errors) = config::internal::examine(&arguments.files, &flags, Config::dev());
    let problems = errors.iter().flat_map(ConfigError::problems);
    let (of_servers, mut problems): (Vec<_>, Vec<_>) =
        problems.partition(|problem| problem.fits_client && !loaded.is_server);
    loaded.warnings.extend(of_servers.into_iter().map(Warning::from));
    let mut warnings: Vec<String> = Vec::new();
    // The `tls` stanza is only complete if every file is valid.
    if problems.is_empty() {
        match config::internal::check_certificates_here(&mut loaded) {
            Ok(expiries) => {
                warnings.extend(expiries.iter().filter_map(|expiry| expiry_warning(expiry, SystemTime::now())))
            }
            Err(error) => problems.extend(error.problems()),
        }
    }
    if json {
        let warned = loaded.warnings.iter().map(warning);
        let warned: Vec<Value> =
            warned.chain(warnings.iter().map(|text| json!({"text": text, "harmful": true}))).collect();
        let valid = problems.is_empty();
        print::value(
            &json!({"valid": valid, "problems": problems.iter().map(problem).collect::<Vec<_>>(), "warnings": warned}),
            true,
        );
    } else if !arguments.quiet {
        loaded.warnings.iter().for_each(|warning| print::line(&format!("warning: {warning}")));
        warnings.iter().for_each(|warning| print::line(&format!("warning: {warning}")));
    }
    if !problems.is_empty() {
        return Err(Invalid(problems).into());
    }
    if !json && !arguments.quiet {
        print::line("Configuration is valid!");
    }
    Ok(())
}

fn problem(problem: &PlacedProblem) -> Value {
    json!({
        "file": problem.place.file.display().to_string(),
        "line": (problem.place.line > 0).then_some(problem.place.line),
        "column": (problem.column > 0).then_some(problem.column),
        "key": problem.key,
        "text": problem.text,
    })
}

fn warning(warning: &Warning) -> Value {
    json!({
        "file": warning.file.display().to_string(),
        "line": warning.line,
        "key": warning.key,
        "text": warning.text,
        "harmful": warning.harmful,
    })
}

/// Warning about a certificate that has expired, or soon will.
fn expiry_warning(expiry: &Expiry, now: SystemTime) -> Option<String> {
    let what = format!("the certificate of {} ({})", expiry.place, expiry.names.join(", "));
    match expiry.days_left(now) {
        _ if expiry.seconds_left(now) <= 0 => {
            Some(format!("{what} has expired: no peer that checks it will talk to this server; replace it"))
        }
        days => expiry.soon(now).then(|| format!("{what} expires in {days} days: replace it")),
    }
}
