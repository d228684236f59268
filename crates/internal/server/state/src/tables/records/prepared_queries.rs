//! Prepared queries, by id, by name and by session. Source: `prepared_query.go`.

mod template; // queries that are filled in from a name
#[cfg(test)]
mod tests;

use std::sync::Arc;

use proconsul_msgpack::GoStr;
use proconsul_structs::prepared_query::{PreparedQuery, PreparedQueryOp, PreparedQueryRequest, QueryTemplateType};
use proconsul_types::{WireText, internal::GoQuoted};

use super::refusal::{Verdict, refuse_if};
use super::{BadKey, Record, refused};
use crate::fold::fold;
use crate::tables::keys::compose;
use crate::tables::transaction::Transaction;
use crate::{Outcome, Radix, Tables, WatchSet};
use template::{Flaw, Template};

const MISSING_ID: &str = "Missing Query ID";

/// Secondary indexes of the prepared queries.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::tables) struct QueryLookup {
    /// By folded name. The empty name counts only for a template.
    by_name: Radix<Arc<PreparedQuery>>,
    /// By folded name. A template beyond this server's limits is stored, as on Consul's servers, and fails when it is used.
    templates: Radix<Result<Arc<Template>, Flaw>>,
    /// By session and id.
    by_session: Radix<Arc<PreparedQuery>>,
}

impl QueryLookup {
    /// Adds a query, also a flawed template. Returns its flaw.
    fn insert(&mut self, query: &Arc<PreparedQuery>) -> Option<Flaw> {
        if let Some(name) = query_name(query) {
            self.by_name.insert(&fold(name), Arc::clone(query));
        }
        if !query.session.is_empty() {
            self.by_session.insert(&compose(&[&query.session, &query.id]), Arc::clone(query));
        }
        let compiled = is_template(query).then(|| Template::compile(query).map(Arc::new))?;
        self.templates.insert(&fold(&query.name), compiled.clone());
        compiled.err()
    }

    fn remove(&mut self, query: &PreparedQuery) {
        if let Some(name) = query_name(query) {
            self.by_name.remove(&fold(name));
            self.templates.remove(&fold(name));
        }
        self.by_session.remove(&compose(&[&query.session, &query.id]));
    }
}

/// Name under which a prepared query is found and protected by ACLs; `None` if it has only its id.
pub fn query_name(query: &PreparedQuery) -> Option<&GoStr> {
    (is_template(query) || !query.name.is_empty()).then_some(&query.name)
}

/// Checks a prepared query against this server's limits for templates. The store reports their other faults.
///
/// # Errors
/// The text names the limit.
pub fn check_template_limits(query: &Arc<PreparedQuery>) -> Result<(), String> {
    if is_template(query) {
        Template::check_new(query)?;
    }
    match is_template(query).then(|| Template::compile(query)) {
        Some(Err(Flaw::TooLarge(text))) => Err(text),
        // Only a group beyond the limit makes it fail here. The store would accept it, and every use would fail.
        Some(Err(Flaw::Malformed(text))) if Template::check_without_limits(query).is_ok() => Err(text),
        _ => Ok(()),
    }
}

impl Tables {
    /// One prepared query by its id. Watches it. The index is the table's.
    ///
    /// # Errors
    /// The id is no UUID.
    pub fn prepared_query(
        &self,
        id: &[u8],
        watches: &mut WatchSet,
    ) -> Result<(u64, Option<Arc<PreparedQuery>>), WireText> {
        crate::ids::check_field_id(id).map_err(|cause| refused(format!("failed prepared query lookup: {cause}")))?;
        Ok(self.record(&[id], watches))
    }

    /// The prepared query with this id or name, else the template with the longest prefix of the name, filled in. `segment` is
    /// the network segment of the caller's agent.
    ///
    /// # Errors
    /// The name is empty or the id of a template, or the template cannot be filled in.
    pub fn resolve_query(&self, id_or_name: &GoStr, segment: &GoStr) -> Result<Option<Arc<PreparedQuery>>, WireText> {
        refuse_if!(id_or_name.is_empty(), "{MISSING_ID}");
        if let Some(query) = self.query_with_id(id_or_name) {
            refuse_if!(is_template(query), "prepared query templates can only be resolved up by name, not by ID");
            return Ok(Some(Arc::clone(query)));
        }
        let name = fold(id_or_name);
        if let Some(query) = self.queries.by_name.get(&name).filter(|query| !is_template(query)) {
            return Ok(Some(Arc::clone(query)));
        }
        let mut longest = None;
        self.queries.templates.on_the_way_to(&name, |template| longest = Some(template));
        let rendered = longest.map(|template| template.clone()?.render(id_or_name, segment).map(Arc::new));
        rendered.transpose().map_err(|flaw| refused(flaw.to_string()))
    }

    /// The query whose id is this name. A name counts as an id only with its hyphens in the usual places.
    fn query_with_id(&self, name: &[u8]) -> Option<&Arc<PreparedQuery>> {
        let is_usual = name.split(|byte| *byte == b'-').map(<[u8]>::len).eq([8, 4, 4, 4, 12]);
        self.records.get(&PreparedQuery::key_of(&[name]).ok().filter(|_| is_usual)?)
    }

    /// Builds the secondary indexes of restored queries.
    pub(crate) fn index_restored_queries(&mut self) {
        for query in self.records.prepared_queries.values() {
            self.queries.insert(query);
        }
    }
}

impl Transaction<'_> {
    pub(super) fn apply_prepared_query(&mut self, request: &PreparedQueryRequest) -> Result<Outcome, WireText> {
        let Some(query) = &request.query else { return Err(refused("missing prepared query")) };
        match &request.op {
            PreparedQueryOp::Create | PreparedQueryOp::Update => self.set_prepared_query(query)?,
            PreparedQueryOp::Delete => {
                let found = self.tables.prepared_query(&query.id, &mut WatchSet::off());
                self.delete_queries(
                    found.map_err(|cause| refused(format!("failed prepared query delete: {cause}")))?.1,
                );
            }
            other => return Err(refused(format!("Invalid PreparedQuery operation '{other}'"))),
        }
        Ok(Outcome::Nothing)
    }

    fn set_prepared_query(&mut self, query: &PreparedQuery) -> Verdict {
        refuse_if!(query.id.is_empty(), "{MISSING_ID}");
        if let (_, Some(old)) = self.tables.prepared_query(&query.id, &mut WatchSet::off())? {
            self.tables.queries.remove(&old);
        }
        self.check_query_name(query)?;
        if !query.session.is_empty() && self.tables.sessions.get(&query.session).is_none() {
            return Err(WireText::invalid_session(GoQuoted(&query.session.to_str_lossy())));
        }
        let failed = |cause: BadKey| refused(format!("failed inserting prepared query: {cause}"));
        self.store_record(query.clone()).map_err(failed)?;
        let stored = self.stored(&[&query.id]).map_err(failed)?.cloned();
        match stored.and_then(|query| self.tables.queries.insert(&query)) {
            Some(_) => Template::check_without_limits(query)
                .map_err(|flaw| refused(format!("failed compiling template: {flaw}"))),
            None => Ok(()),
        }
    }

    fn check_query_name(&self, query: &PreparedQuery) -> Verdict {
        let Some(name) = query_name(query) else { return Ok(()) };
        let is_taken = self.tables.queries.by_name.contains(&fold(name));
        refuse_if!(is_taken && name.is_empty(), "a query template with an empty name already exists");
        refuse_if!(is_taken, "name '{name}' aliases an existing query name");
        refuse_if!(self.tables.query_with_id(name).is_some(), "name '{name}' aliases an existing query ID");
        Ok(())
    }

    /// Removes the queries that are tied to a session.
    pub(in crate::tables) fn delete_queries_of_session(&mut self, session: &GoStr) {
        let tied: Vec<_> = self.tables.queries.by_session.values_below(&compose(&[session])).cloned().collect();
        self.delete_queries(tied);
    }

    fn delete_queries(&mut self, queries: impl IntoIterator<Item = Arc<PreparedQuery>>) {
        for query in queries {
            self.tables.queries.remove(&query);
            self.remove_record::<PreparedQuery>(query.key().unwrap_or_default());
        }
    }
}

fn is_template(query: &PreparedQuery) -> bool {
    query.template.template_type != QueryTemplateType::None
}
