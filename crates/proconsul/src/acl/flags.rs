//! Flags that many subcommands have, and the output that they choose.
use anyhow::Result;
use clap::{Arg, ArgAction, Args};
use proconsul_msgpack::GoStr;
use proconsul_structs::{
    List, Shared,
    query::{QueryOptions, WriteRequest},
};
use serde_json::{Value, json};

use super::{json::ApiJson, text_output::TextOutput};
use crate::{
    operator::{Output, Remote, boolean},
    print,
    snapshot::Format,
};

/// Flag that is written `--name`, `--name=true` or `--name=false`.
pub(super) trait Switch {
    fn switch(self) -> Self;
}

impl Switch for Arg {
    fn switch(self) -> Self {
        let optional = self.action(ArgAction::Set).value_name("BOOL").num_args(0..=1).require_equals(true);
        optional.value_parser(boolean).default_missing_value("true").default_value("false").hide_default_value(true)
    }
}

/// Form of the output, and the server to call.
#[derive(Debug, Args)]
#[command(next_display_order = 100)]
pub(crate) struct Common {
    /// Format of the output.
    #[arg(long, value_name = "FORMAT", default_value = "pretty")]
    format: Format,
    /// Print hashes and indexes too; of a templated policy, its schema and rules.
    #[arg(long, switch())]
    pub(super) meta: bool,
    #[command(flatten)]
    pub(super) remote: Remote,
}

impl Common {
    /// Datacenter and options of a read.
    pub(super) fn read(&self) -> (GoStr, QueryOptions) {
        (self.remote.datacenter(), self.remote.query().query_options)
    }

    /// Datacenter and options of a write.
    pub(super) fn write(&self) -> (GoStr, WriteRequest) {
        (self.remote.datacenter(), self.remote.write())
    }

    /// Output of one record.
    pub(super) fn one<T: ApiJson>(&self, record: &T, describe: impl FnOnce(&mut TextOutput, &T)) -> Result<Output> {
        Ok(self.output(record.api_json()?, |out| describe(out, record)))
    }

    /// Output of a list of records.
    pub(super) fn all<T: ApiJson>(
        &self,
        records: &List<Shared<T>>,
        describe: fn(&mut TextOutput, &T),
    ) -> Result<Output> {
        let json = records.iter().flatten().map(|record| record.api_json()).collect::<Result<_>>()?;
        Ok(self.output(json, |out| records.iter().flatten().for_each(|record| describe(out, record))))
    }

    /// Output of a deletion.
    pub(super) fn deleted(&self, noun: &str, id: &GoStr) -> Output {
        let id = id.to_str_lossy();
        self.output(json!({"Deleted": id}), |out| out.verbatim(format!("{noun} {id:?} deleted successfully")))
    }

    /// Output in the chosen format.
    pub(super) fn output(&self, json: Value, describe: impl FnOnce(&mut TextOutput)) -> Output {
        let text = match self.format {
            Format::Pretty => TextOutput::filled(self.meta, describe),
            Format::Json => print::go_json(&json, "    "),
        };
        Output { text, json }
    }
}

/// Policy or role, by id or by name.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub(super) struct IdOrName {
    /// ID, or a unique ID prefix.
    #[arg(long)]
    pub(super) id: Option<GoStr>,
    /// Name. In an update by --id: the new name.
    #[arg(long)]
    pub(super) name: Option<GoStr>,
}

impl IdOrName {
    /// Whole id and name for a request. Either the id or the name is empty.
    pub(super) async fn resolve(&self, whole_id: impl AsyncFn(&GoStr) -> Result<GoStr>) -> Result<(GoStr, GoStr)> {
        match &self.id {
            Some(start) => Ok((whole_id(start).await?, GoStr::EMPTY)),
            None => Ok((GoStr::EMPTY, self.name.clone().unwrap_or_default())),
        }
    }

    /// Message for a record that does not exist.
    pub(super) fn not_found(&self, noun: &str) -> String {
        match &self.id {
            Some(id) => format!("{noun} not found with ID \"{id}\""),
            None => format!("{noun} not found with name \"{}\"", self.name.clone().unwrap_or_default()),
        }
    }
}

/// Arguments of a subcommand that names one policy or role.
#[derive(Debug, Args)]
pub(crate) struct One {
    #[command(flatten)]
    pub(super) which: IdOrName,
    #[command(flatten)]
    pub(super) common: Common,
}

/// Overwrites a field if its flag is given.
pub(super) fn assign<Flag: Clone + Into<Field>, Field>(field: &mut Field, flag: &Option<Flag>) {
    if let Some(value) = flag {
        *field = value.clone().into();
    }
}
