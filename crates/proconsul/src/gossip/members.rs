//! `proconsul members`.
use std::{iter, process};

use anyhow::{Result, bail};
use proconsul_admin::view::MemberView;

use super::{
    answer::{columns, printable},
    arguments::MembersArguments,
    request,
};
use crate::{as_consul::is_named_consul, print};

/// Exit code of `consul members` if no member matches. It prints nothing then.
const CONSULS_EXIT_NO_MEMBERS: i32 = 2;

/// Value of `--segment` that stands for all segments.
const ALL_SEGMENTS: &str = "_all";

/// Partition of members that name none.
const DEFAULT_PARTITION: &str = "default";

/// Gossip tag of proconsul's nodes; its value is their version.
const PROGRAM_TAG: &str = "proconsul";

const HEADER: [&str; 9] = ["Node", "Address", "Status", "Type", "Build", "Protocol", "DC", "Partition", "Segment"];

pub(super) fn run(arguments: &MembersArguments, json: bool) -> Result<()> {
    let members = chosen(request::members(arguments)?, arguments);
    if json {
        print::value(&serde_json::to_value(&members)?, true);
        return Ok(());
    }
    if members.is_empty() {
        if is_named_consul() {
            process::exit(CONSULS_EXIT_NO_MEMBERS);
        }
        bail!("no member matches; without --status and --segment, `proconsul members` lists all");
    }
    print::line(&text(members, arguments, !is_named_consul()));
    Ok(())
}

/// Members that the flags ask for, in Consul's order: servers first, then by segment and name.
fn chosen(mut members: Vec<MemberView>, arguments: &MembersArguments) -> Vec<MemberView> {
    let segment = arguments.segment.as_deref().filter(|segment| *segment != ALL_SEGMENTS);
    members.retain(|member| {
        arguments.status.as_ref().is_none_or(|pattern| pattern.matches(member.status))
            && segment.is_none_or(|segment| tag(member, "segment") == segment)
    });
    members.sort_by(|one, other| order(one).cmp(&order(other)));
    members
}

fn order(member: &MemberView) -> (bool, bool, &str, &str, &str) {
    let partition = tag(member, "ap");
    let is_default = partition.is_empty() || partition == DEFAULT_PARTITION;
    (!is_server(member), !is_default, tag(member, "segment"), partition, &member.name)
}

/// Everything that is printed about these members. Scripts cut the columns of `consul members`, so that name does not show the program.
fn text(mut members: Vec<MemberView>, arguments: &MembersArguments, shows_program: bool) -> String {
    let in_all_segments = arguments.segment.as_deref().is_none_or(|segment| segment == ALL_SEGMENTS);
    members.iter_mut().for_each(|member| complete(member, in_all_segments));
    let rows: Vec<Vec<String>> = if arguments.detailed {
        let header = ["Node", "Address", "Status", "Tags"].map(str::to_owned).into();
        iter::once(header).chain(members.iter().map(detailed_cells)).collect()
    } else {
        let header = HEADER.into_iter().chain(shows_program.then_some("Program")).map(str::to_owned).collect();
        iter::once(header).chain(members.iter().map(|member| cells(member, shows_program))).collect()
    };
    let why = members.iter().filter(|member| arguments.why && !member.why.is_empty()).map(why);
    iter::once(columns(&rows)).chain(why).collect::<Vec<_>>().join("\n\n")
}

fn tag<'a>(member: &'a MemberView, name: &str) -> &'a str {
    member.tags.get(name).map_or("", String::as_str)
}

fn is_server(member: &MemberView) -> bool {
    tag(member, "role") == "consul"
}

/// Adds the tags of partition and segment that a member of Consul's free edition lacks. Servers are in all segments.
fn complete(member: &mut MemberView, in_all_segments: bool) {
    let is_server = is_server(member);
    let partition = member.tags.entry("ap".to_owned()).or_default();
    if partition.is_empty() {
        DEFAULT_PARTITION.clone_into(partition);
    }
    let is_default = partition == DEFAULT_PARTITION;
    let segment = member.tags.entry("segment".to_owned()).or_default();
    match segment.as_str() {
        _ if !is_default => segment.clear(),
        _ if is_server && in_all_segments => "<all>".clone_into(segment),
        "" => "<default>".clone_into(segment),
        _ => {}
    }
}

/// Row of a member. Only the tags of Consul's agents have a meaning that is known.
fn cells(member: &MemberView, shows_program: bool) -> Vec<String> {
    let mut cells = common_cells(member);
    let kind = match tag(member, "role") {
        "consul" => "server",
        "node" => "client",
        _ => {
            cells.push("unknown".to_owned());
            return cells;
        }
    };
    let build = match tag(member, "build") {
        "" => "< 0.3",
        build => build.split(':').next().unwrap_or_default(),
    };
    let tags = ["vsn", "dc", "ap", "segment"].map(|name| tag(member, name));
    cells.extend([kind, build].into_iter().chain(tags).map(printable));
    cells.extend(shows_program.then(|| match tag(member, PROGRAM_TAG) {
        "" => "consul".to_owned(),
        version => format!("proconsul-{}", printable(version)),
    }));
    cells
}

/// Row of a member with all its tags.
fn detailed_cells(member: &MemberView) -> Vec<String> {
    let tags: Vec<String> = member.tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let mut cells = common_cells(member);
    cells.push(printable(&tags.join(",")));
    cells
}

fn common_cells(member: &MemberView) -> Vec<String> {
    vec![printable(&member.name), printable(&member.address), member.status.name().to_owned()]
}

/// Name of a member, followed by the reasons for its state, one a line.
fn why(member: &MemberView) -> String {
    let sentences = member.why.iter().map(|sentence| format!("\n  {}", printable(sentence)));
    format!("{}:{}", printable(&member.name), sentences.collect::<String>())
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use proconsul_admin::view::MemberStatus;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        arguments: MembersArguments,
    }

    fn member(name: &str, status: MemberStatus, tags: &[(&str, &str)]) -> MemberView {
        let tags = tags.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        MemberView { name: name.into(), address: "10.0.0.1:8301".into(), status, tags, ..MemberView::default() }
    }

    fn members() -> Vec<MemberView> {
        let client = [("role", "node"), ("build", "1.21.4:4ddd23a3"), ("vsn", "2"), ("dc", "dc1")];
        let server = [("role", "consul"), ("build", "1.21.4:4ddd23a3"), ("vsn", "2"), ("dc", "dc1")];
        let failed = MemberView {
            why: vec!["3 probes were not answered.".into(), "TCP was\nrefused.".into()],
            ..member("b", MemberStatus::Failed, &client)
        };
        let segment = [&client[..], &[("segment", "alpha")]].concat();
        vec![
            member("x", MemberStatus::Left, &[("role", "other")]),
            member("c", MemberStatus::Alive, &segment),
            failed,
            member("a", MemberStatus::Alive, &[("role", "node")]),
            member("s", MemberStatus::Alive, &server),
        ]
    }

    #[test]
    fn members_are_listed_as_consul_lists_them() {
        for (flags, expected) in [
            (
                "",
                "\
Node  Address        Status  Type     Build   Protocol  DC   Partition  Segment
s     10.0.0.1:8301  alive   server   1.21.4  2         dc1  default    <all>
a     10.0.0.1:8301  alive   client   < 0.3                  default    <default>
b     10.0.0.1:8301  failed  client   1.21.4  2         dc1  default    <default>
x     10.0.0.1:8301  left    unknown
c     10.0.0.1:8301  alive   client   1.21.4  2         dc1  default    alpha",
            ),
            (
                "--status fail|left --why",
                "\
Node  Address        Status  Type     Build   Protocol  DC   Partition  Segment
b     10.0.0.1:8301  failed  client   1.21.4  2         dc1  default    <default>
x     10.0.0.1:8301  left    unknown

b:
  3 probes were not answered.
  TCP was\u{fffd}refused.",
            ),
            (
                "--segment alpha --detailed",
                "\
Node  Address        Status  Tags
c     10.0.0.1:8301  alive   ap=default,build=1.21.4:4ddd23a3,dc=dc1,role=node,segment=alpha,vsn=2",
            ),
        ] {
            let line = Line::parse_from(["members"].into_iter().chain(flags.split_whitespace()));
            assert_eq!(text(chosen(members(), &line.arguments), &line.arguments, false), expected, "{flags}");
        }
    }

    #[test]
    fn the_last_column_shows_the_program() {
        let tags = [("role", "consul"), ("build", "1.21.4"), ("vsn", "2"), ("dc", "dc1"), ("proconsul", "0.2.0")];
        let members = vec![member("a", MemberStatus::Alive, &tags), member("b", MemberStatus::Alive, &tags[..4])];
        let expected = "\
Node  Address        Status  Type    Build   Protocol  DC   Partition  Segment  Program
a     10.0.0.1:8301  alive   server  1.21.4  2         dc1  default    <all>    proconsul-0.2.0
b     10.0.0.1:8301  alive   server  1.21.4  2         dc1  default    <all>    consul";
        assert_eq!(text(members, &Line::parse_from(["members"]).arguments, true), expected);
    }
}
