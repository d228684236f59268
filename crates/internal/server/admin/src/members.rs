//! Members of the gossip pools in a snapshot: their selection, their order, and their level of detail.
use serde::Serialize;

use crate::{
    Source,
    access::Caller,
    events::{NAME_CHARS_MAX, truncate},
    view::{MemberStatus, MemberView},
};

/// Number of members that a snapshot shows. It also has the number of all.
pub const MEMBERS_SHOWN_MAX: usize = 200;

/// Number of sentences about a member that a snapshot shows.
pub(crate) const WHY_SHOWN_MAX: usize = 5;

/// Longest sentence about a member in a snapshot, in characters; the rest is cut off.
pub(crate) const WHY_CHARS_MAX: usize = 300;

/// Tags that a snapshot shows.
const TAGS_SHOWN: [&str; 3] = ["build", "dc", "role"];

/// Members of the datacenter, and members of other datacenters: failed members first, then members in trouble.
#[derive(Debug, Serialize)]
pub(crate) struct Members {
    members: Vec<MemberView>,
    members_total: u64,
}

/// Collects the members that `caller` may read, within their bounds; `None`: the server has no gossip.
pub(crate) async fn members<S: Source>(source: &S, caller: &Caller) -> Option<Members> {
    let mut members = source.members(false).await.ok()?;
    let here = source.server().datacenter;
    // A server may be in no pool between datacenters. Servers of the local datacenter are in both pools.
    let elsewhere = source.members(true).await.unwrap_or_default();
    members.extend(elsewhere.into_iter().filter(|member| member.tags.get("dc").is_none_or(|dc| *dc != here)));
    let mut members = caller.filter(members);
    let members_total = members.len() as u64;
    members.sort_by_key(urgency);
    members.truncate(MEMBERS_SHOWN_MAX);
    members.iter_mut().for_each(shorten);
    Some(Members { members, members_total })
}

/// Place of a member in the list; lower ones come first.
fn urgency(member: &MemberView) -> u8 {
    match member.status {
        MemberStatus::Failed => 0,
        MemberStatus::Alive | MemberStatus::Leaving if !member.why.is_empty() => 1,
        MemberStatus::Alive | MemberStatus::Leaving => 2,
        MemberStatus::Left => 3,
    }
}

/// Cuts what a member chose to the length of a table's cell.
fn shorten(member: &mut MemberView) {
    member.tags.retain(|name, _| TAGS_SHOWN.contains(&name.as_str()));
    let names = [&mut member.name, &mut member.address];
    names.into_iter().chain(member.tags.values_mut()).for_each(|name| truncate(name, NAME_CHARS_MAX));
    member.why.truncate(WHY_SHOWN_MAX);
    member.why.iter_mut().for_each(|sentence| truncate(sentence, WHY_CHARS_MAX));
}

#[cfg(test)]
mod tests;
