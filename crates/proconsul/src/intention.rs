//! `proconsul intention`: Consul's commands for single intentions, over the server port or the HTTP API.
//!
//! Source: Consul 1.21.4, flags, output and exit codes of `consul intention`.
mod arguments; // the command line
mod text; // intentions as text

use std::{path::Path, process};

use anyhow::{Context, Result, anyhow, bail, ensure};
use arguments::{Check, Create, Match, Named};
pub(crate) use arguments::{Command, service};
use proconsul_entries::loose::{self, Mode};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    Shared,
    intention::{
        Intention, IntentionAction, IntentionListRequest, IntentionMatchEntry, IntentionMatchType, IntentionOp,
        IntentionQueryCheck, IntentionQueryExact, IntentionQueryMatch, IntentionQueryRequest, IntentionRequest,
        IntentionSourceType,
    },
    methods::intention as methods,
};
use serde_json::json;

use crate::{
    api::block_on,
    config_entry::display,
    input::file_or_stdin,
    operator::{Output, Remote},
};

const EXIT_DENIED: i32 = 1;
const EXIT_NO_INTENTIONS: i32 = 2;

pub(crate) fn run(command: &Command, json: bool) -> Result<()> {
    block_on(async {
        match command {
            Command::Create(arguments) => create(arguments, json).await,
            Command::Delete(arguments) => delete(arguments, json).await.context("deleting the intention"),
            Command::Get(arguments) => get(arguments, json).await,
            Command::List(remote) => list(remote, json).await.context("listing the intentions"),
            Command::Check(arguments) => check(arguments, json).await.context("checking the connection"),
            Command::Match(arguments) => matching(arguments, json).await.context("matching the connection"),
        }
    })
}

async fn create(arguments @ Create { replace, remote, .. }: &Create, json: bool) -> Result<()> {
    for mut intention in intentions_of(arguments)? {
        let (line, mut op) = (text::line(&intention), IntentionOp::Create);
        if *replace && let Some(old) = find(remote, &Intention { id: GoStr::EMPTY, ..intention.clone() }).await? {
            op = if old.id.is_empty() { IntentionOp::Upsert } else { IntentionOp::Update };
            intention.id = old.id.clone();
        }
        let id = apply(remote, op.clone(), intention).await.with_context(|| format!("creating intention {line:?}"))?;
        if json || op == IntentionOp::Create {
            Output { text: format!("Created: {line}"), json: json!({"ID": id.to_string()}) }.print(json);
        }
    }
    Ok(())
}

fn intentions_of(Create { names, deny, file, meta, .. }: &Create) -> Result<Vec<Intention>> {
    if *file {
        return names.iter().map(|path| load(Path::new(path)).with_context(|| path.clone())).collect();
    }
    let [source, destination] = &names[..] else { bail!("Must specify two arguments: source and destination") };
    Ok(vec![Intention {
        source_name: service(source)?,
        destination_name: service(destination)?,
        action: if *deny { IntentionAction::Deny } else { IntentionAction::Allow },
        meta: Some(meta.iter().cloned().collect()),
        ..Intention::default()
    }])
}

fn load(file: &Path) -> Result<Intention> {
    let document = serde_json::from_str(&file_or_stdin(file)?)?;
    let intention: Intention = loose::decode(&document, Mode::Document).map_err(|fault| anyhow!("{fault}"))?;
    ensure!(
        intention.permissions.as_ref().is_none_or(Vec::is_empty),
        "an intention with Permissions is written by `proconsul config write`"
    );
    Ok(intention)
}

async fn delete(arguments: &Named, json: bool) -> Result<()> {
    apply(&arguments.remote, IntentionOp::Delete, reference(arguments)?).await?;
    Output { text: "Intention deleted.".to_owned(), json: json!(true) }.print(json);
    Ok(())
}

async fn get(arguments @ Named { first, destination, remote }: &Named, json: bool) -> Result<()> {
    let intention = find(remote, &reference(arguments)?).await?.with_context(|| match destination {
        Some(destination) => format!("Intention not found with source {first:?} and destination \"{destination}\""),
        None => format!("Intention not found with ID {first:?}"),
    })?;
    Output { text: text::details(&intention)?, json: display::part(&intention)? }.print(json);
    Ok(())
}

async fn list(remote: &Remote, json: bool) -> Result<()> {
    let IntentionQueryRequest { datacenter, query_options, .. } = query(remote);
    let reply =
        remote.call::<methods::List>(&IntentionListRequest { datacenter, legacy: false, query_options }).await?;
    let intentions = reply.intentions.unwrap_or_default();
    if intentions.is_empty() && !json {
        eprintln!("There are no intentions.");
        process::exit(EXIT_NO_INTENTIONS);
    }
    Output { text: text::table(&intentions), json: display::part(&intentions)? }.print(json);
    Ok(())
}

async fn check(Check { source, destination, remote }: &Check, json: bool) -> Result<()> {
    let check = Some(IntentionQueryCheck {
        source_name: source.clone(),
        destination_name: destination.clone(),
        source_type: IntentionSourceType::Consul,
        ..IntentionQueryCheck::default()
    });
    let allowed = remote.call::<methods::Check>(&IntentionQueryRequest { check, ..query(remote) }).await?.allowed;
    Output { text: if allowed { "Allowed" } else { "Denied" }.to_owned(), json: json!({"Allowed": allowed}) }
        .print(json);
    if allowed { Ok(()) } else { process::exit(EXIT_DENIED) }
}

async fn matching(Match { name, source, remote, .. }: &Match, json: bool) -> Result<()> {
    let matching = Some(IntentionQueryMatch {
        match_type: if *source { IntentionMatchType::Source } else { IntentionMatchType::Destination },
        entries: Some(vec![IntentionMatchEntry { name: name.clone(), ..IntentionMatchEntry::default() }]),
        with_sameness_groups: false,
    });
    let reply = remote.call::<methods::Match>(&IntentionQueryRequest { matching, ..query(remote) }).await?;
    let intentions = reply.matches.unwrap_or_default().pop().flatten().unwrap_or_default();
    if json || !intentions.is_empty() {
        let lines: Vec<_> = intentions.iter().map(|intention| text::line(intention)).collect();
        Output { text: lines.join("\n"), json: display::part(&intentions)? }.print(json);
    }
    Ok(())
}

/// Intention with only its id, or only its ends. The source may be `peer:PEER/NAME`.
fn reference(Named { first, destination, .. }: &Named) -> Result<Intention> {
    let Some(destination_name) = destination.clone() else {
        return Ok(Intention { id: first.as_str().into(), ..Intention::default() });
    };
    let (peer, source) = first.strip_prefix("peer:").and_then(|rest| rest.split_once('/')).unwrap_or(("", first));
    Ok(Intention { source_peer: peer.into(), source_name: service(source)?, destination_name, ..Intention::default() })
}

async fn find(remote: &Remote, like: &Intention) -> Result<Option<Shared<Intention>>> {
    let Intention { id, source_peer, source_name, destination_name, .. } = like.clone();
    let exact =
        Some(IntentionQueryExact { source_peer, source_name, destination_name, ..IntentionQueryExact::default() });
    match remote.call::<methods::Get>(&IntentionQueryRequest { intention_id: id, exact, ..query(remote) }).await {
        Err(error) if format!("{error:#}").contains("Intention not found") => Ok(None),
        reply => Ok(reply.context("reading the intention")?.intentions.unwrap_or_default().pop()),
    }
}

async fn apply(remote: &Remote, op: IntentionOp, intention: Intention) -> Result<GoStr> {
    let (datacenter, write_request) = (remote.datacenter(), remote.write());
    remote
        .call::<methods::Apply>(&IntentionRequest {
            datacenter,
            op,
            intention: Some(intention),
            mutation: None,
            write_request,
        })
        .await
}

fn query(remote: &Remote) -> IntentionQueryRequest {
    IntentionQueryRequest {
        datacenter: remote.datacenter(),
        query_options: remote.query().query_options,
        ..Default::default()
    }
}
