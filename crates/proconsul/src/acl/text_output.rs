//! Records as text: labelled fields, and indented sections.
use std::fmt::Display;

use bytes::Bytes;
use proconsul_msgpack::{GoStr, Time};
use proconsul_structs::{
    List,
    acl::{AclLink, AclNodeIdentity, AclServiceIdentity, AclTemplatedPolicy, AclTemplatedPolicyVariables},
    raft::RaftIndex,
};

use crate::print::printable;

/// Builder of a command's text output. It replaces control characters, so that a server's data cannot control the terminal.
pub(super) struct TextOutput {
    text: String,
    depth: usize,
    /// Hashes and indexes are shown.
    meta: bool,
    /// Column at which the values of fields begin.
    pub(super) width: usize,
    /// One level of indentation.
    pub(super) step: &'static str,
}

impl TextOutput {
    /// Text that `fill` writes.
    pub(super) fn filled(meta: bool, fill: impl FnOnce(&mut Self)) -> String {
        let mut out = Self { text: String::new(), depth: 0, meta, width: 14, step: "   " };
        fill(&mut out);
        out.text
    }

    /// Adds text with its line breaks and tabs, and nothing behind it.
    pub(super) fn verbatim(&mut self, text: impl Display) {
        for piece in text.to_string().replace("\r\n", "\n").split_inclusive(['\n', '\t']) {
            let (words, space) = piece.split_at(piece.trim_end_matches(['\n', '\t']).len());
            self.text.extend([&printable(words), space]);
        }
    }

    /// Adds text, with each line indented.
    pub(super) fn line(&mut self, text: impl Display) {
        for line in text.to_string().split('\n') {
            self.verbatim(format!("{}{line}\n", self.step.repeat(self.depth)));
        }
    }

    /// Adds an empty line, unless it would be the first.
    pub(super) fn gap(&mut self) {
        if !self.text.is_empty() {
            self.text.push('\n');
        }
    }

    pub(super) fn field(&mut self, label: &str, value: impl Display) {
        self.line(format!("{:width$}{value}", format!("{label}: "), width = self.width));
    }

    /// Adds a field unless it is empty.
    pub(super) fn optional(&mut self, label: &str, value: &GoStr) {
        if !value.is_empty() {
            self.field(label, value);
        }
    }

    /// Adds a heading, and indents what `body` writes.
    pub(super) fn under(&mut self, heading: impl Display, body: impl FnOnce(&mut Self)) {
        self.line(heading);
        self.depth += 1;
        body(self);
        self.depth -= 1;
    }

    /// Adds items under a heading, if there are any.
    pub(super) fn section<T>(&mut self, heading: &str, items: &List<T>, describe: impl Fn(&mut Self, &T)) {
        if let Some(items @ [_, ..]) = items.as_deref() {
            self.under(format!("{heading}:"), |out| items.iter().for_each(|item| describe(out, item)));
        }
    }

    /// Adds the fields of `--meta`.
    pub(super) fn meta(&mut self, hash: Option<&Bytes>, index: RaftIndex) {
        if !self.meta {
            return;
        }
        if let Some(hash) = hash {
            self.field("Hash", format!("{hash:x}"));
        }
        self.field("Create Index", index.create_index);
        self.field("Modify Index", index.modify_index);
    }

    pub(super) fn links(&mut self, heading: &str, links: &List<AclLink>) {
        self.section(heading, links, |out, link| out.line(format!("{} - {}", link.id, link.name)));
    }

    pub(super) fn identities(
        &mut self,
        services: &List<AclServiceIdentity>,
        nodes: &List<AclNodeIdentity>,
        templated: &List<AclTemplatedPolicy>,
    ) {
        self.section("Service Identities", services, |out, identity| out.line(service(identity)));
        self.section("Node Identities", nodes, |out, identity| out.line(node(identity)));
        self.section("Templated Policies", templated, |out, policy| {
            out.under(&policy.template_name, |out| out.parameters(policy));
        });
    }

    /// Adds the name and the datacenters of a templated policy.
    pub(super) fn parameters(&mut self, policy: &AclTemplatedPolicy) {
        if let Some(name) = variable(&policy.template_variables) {
            self.line(format!("Name: {name}"));
        }
        self.line(format!("Datacenters: {}", scope(&policy.datacenters)));
    }
}

pub(super) fn service(identity: &AclServiceIdentity) -> String {
    format!("{} (Datacenters: {})", identity.service_name, scope(&identity.datacenters))
}

pub(super) fn node(identity: &AclNodeIdentity) -> String {
    format!("{} (Datacenter: {})", identity.node_name, identity.datacenter)
}

/// Value of the variable `Name`, unless it is empty.
pub(super) fn variable(variables: &Option<AclTemplatedPolicyVariables>) -> Option<&GoStr> {
    variables.as_ref().map(|variables| &variables.name).filter(|name| !name.is_empty())
}

pub(super) fn joined(names: &List<GoStr>) -> String {
    names.iter().flatten().map(GoStr::to_str_lossy).collect::<Vec<_>>().join(", ")
}

/// Formats a time as Go does, in UTC.
pub(crate) fn go_time(time: Time) -> String {
    let (secs, nanos) = time.unix();
    Time::from_unix(secs, nanos).to_string().replace('T', " ").replace('Z', " +0000 UTC")
}

fn scope(datacenters: &List<GoStr>) -> String {
    if datacenters.as_ref().is_none_or(Vec::is_empty) { "all".to_owned() } else { joined(datacenters) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layout_survives_and_control_characters_do_not() {
        let text = TextOutput::filled(false, |out| out.under("a:", |out| out.field("B", "\u{1b}[2J\r\n\tc\rd")));
        assert_eq!(text, "a:\n   B:            \u{fffd}[2J\n   \tc\u{fffd}d\n");
    }
}
