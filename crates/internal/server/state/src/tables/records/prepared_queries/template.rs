//! Templates: prepared queries whose texts are filled in from the name that a caller asks for.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt::Arguments;
use std::sync::Arc;

use proconsul_bexpr::{GoRegex, GoRegexError, REGEX_BYTES_MAX, REGEX_GROUPS_MAX};
use proconsul_hil::{MeteredScope, Scope, TemplateError};
use proconsul_msgpack::GoStr;
use proconsul_structs::List;
use proconsul_structs::prepared_query::{PreparedQuery, QueryTemplateType, ServiceQuery};

/// Length of a template's regular expression in bytes, at most.
pub(crate) const TEMPLATE_REGEXP_BYTES_MAX: usize = 16 * 1024;
/// Compiled size of a new template's regular expression in bytes, at most. Each character of a name may run the whole program.
pub(crate) const TEMPLATE_REGEXP_COMPILED_BYTES_MAX: usize = 256 * 1024;
/// Compiled size of a regular expression times the length of a committed template's name, up to which its groups are found.
const CHECKED_MATCH_COST_MAX: usize = REGEX_BYTES_MAX * MATCHED_NAME_BYTES_MAX;
/// Length of all texts with interpolations in one template, before and after they are filled in, at most.
pub(crate) const TEMPLATE_TEXT_BYTES_MAX: usize = 256 * 1024;
/// Length of a name that a regular expression is run on, at most. Callers need no right for that. DNS names have 255 bytes.
const MATCHED_NAME_BYTES_MAX: usize = 1024;

/// Fault of a template.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Flaw {
    /// Consul refuses the template too, with this text.
    #[error("{0}")]
    Malformed(String),
    /// The template exceeds a limit that Consul lacks.
    #[error("{0}")]
    TooLarge(String),
}

impl Flaw {
    fn of(error: &TemplateError, context: Arguments<'_>) -> Self {
        let text = format!("{context}: {error}");
        if error.exceeds_limit() { Self::TooLarge(text) } else { Self::Malformed(text) }
    }
}

/// Checked template. Its regular expression is compiled for each use: that takes microseconds for an ordinary one, while a short
/// one with counted repetitions would hold megabytes for as long as it is stored.
#[derive(Debug, PartialEq)]
pub(super) struct Template {
    query: Arc<PreparedQuery>,
}

impl Template {
    /// Checks the syntax, and that the template can be filled in for its own name.
    pub(super) fn compile(query: &Arc<PreparedQuery>) -> Result<Self, Flaw> {
        check_type(query)?;
        let mut bytes = 0;
        each_interpolated(&mut query.service.clone(), |path, text| {
            count(&mut bytes, text)?;
            parse(path, text).map(drop)
        })?;
        let template = Self { query: Arc::clone(query) };
        template.render(&query.name, &GoStr::EMPTY)?;
        Ok(template)
    }

    /// Checks the limit that only new templates have. A stored one beyond it still works.
    pub(super) fn check_new(query: &PreparedQuery) -> Result<(), String> {
        let compiled = pattern(&query.template.regexp).ok().flatten();
        if compiled.is_some_and(|pattern| pattern.compiled_bytes() > TEMPLATE_REGEXP_COMPILED_BYTES_MAX) {
            return Err(format!(
                "Bad Regexp: it compiles to more than {TEMPLATE_REGEXP_COMPILED_BYTES_MAX} bytes; use smaller repetition counts"
            ));
        }
        Ok(())
    }

    /// Returns Consul's error for a template that [`compile`](Self::compile) has refused, perhaps only for a limit. The outcome of a
    /// committed entry must not depend on a limit that Consul lacks.
    ///
    /// A group that is beyond the limits of regular expressions has no known value, so it counts as fit for any operator.
    pub(super) fn check_without_limits(query: &PreparedQuery) -> Result<(), Flaw> {
        check_type(query)?;
        let parse = |path: Arguments<'_>, text: &GoStr| {
            proconsul_hil::Template::parse_any_depth(&text.to_str_lossy())
                .map_err(|error| Flaw::Malformed(format!("Bad format '{text}' in Service.{path}: {error}")))
        };
        let mut service = query.service.clone();
        each_interpolated(&mut service, |path, text| parse(path, text).map(drop))?;
        GoRegex::check(&query.template.regexp).map_err(|error| Flaw::Malformed(format!("Bad Regexp: {error}")))?;
        let full = &*query.name.to_str_lossy();
        let is_affordable = |it: &GoRegex| it.compiled_bytes().saturating_mul(full.len()) <= CHECKED_MATCH_COST_MAX;
        let pattern = pattern(&query.template.regexp).ok().filter(|pattern| pattern.iter().all(is_affordable));
        let groups = pattern.iter().flatten().flat_map(|pattern| pattern.submatches(full)).collect();
        let scope = Asked { full, prefix: full, segment: "", groups, highest_group: Cell::new(None) };
        each_interpolated(&mut service, |path, text| {
            scope.highest_group.set(None);
            let Err(error) = parse(path, text)?.check(&scope) else { return Ok(()) };
            let is_unknown =
                |group| pattern.is_none() || (group > REGEX_GROUPS_MAX && scope.groups.len() > REGEX_GROUPS_MAX);
            if error.is_about_value() && scope.highest_group.get().is_some_and(is_unknown) {
                return Ok(());
            }
            Err(Flaw::Malformed(format!("Bad evaluation for '{text}' in Service.{path}: {error}")))
        })
    }

    /// Fills the template in for a name, and for the network segment of the caller's agent.
    pub(super) fn render(&self, name: &GoStr, segment: &GoStr) -> Result<PreparedQuery, Flaw> {
        let pattern = pattern(&self.query.template.regexp)?;
        if pattern.is_some() && name.len() > MATCHED_NAME_BYTES_MAX {
            return Err(Flaw::TooLarge(format!("the name is longer than {MATCHED_NAME_BYTES_MAX} bytes")));
        }
        let full = &*name.to_str_lossy();
        let groups = pattern.map(|pattern| pattern.submatches(full)).unwrap_or_default();
        let (prefix, segment) = (&*self.query.name.to_str_lossy(), &*segment.to_str_lossy());
        let scope = Asked { full, prefix, segment, groups, highest_group: Cell::new(None) };
        let scope = MeteredScope::new(&scope);
        let (mut query, mut bytes) = (PreparedQuery::clone(&self.query), 0);
        each_interpolated(&mut query.service, |path, text| {
            let failed = |error| Flaw::of(&error, format_args!("Bad evaluation for '{text}' in Service.{path}"));
            let rendered = parse(path, text)?.render(&scope);
            *text = scope.check().and(rendered).map_err(failed)?.into();
            count(&mut bytes, text)
        })?;
        if query.template.remove_empty_tags {
            query.service.tags.get_or_insert_default().retain(|tag| !tag.is_empty());
        }
        Ok(query)
    }
}

/// Variables of one rendering.
struct Asked<'a> {
    full: &'a str,
    prefix: &'a str,
    segment: &'a str,
    groups: Vec<&'a str>,
    /// Highest number that `match` was called with.
    highest_group: Cell<Option<usize>>,
}

impl Scope for Asked<'_> {
    fn variable(&self, name: &str) -> Option<Cow<'_, str>> {
        Some(Cow::Borrowed(match name {
            "name.full" => self.full,
            "name.prefix" => self.prefix,
            // As in Consul, letter case counts here, though not in the search for the template.
            "name.suffix" => self.full.strip_prefix(self.prefix).unwrap_or(self.full),
            "agent.segment" => self.segment,
            _ => return None,
        }))
    }

    fn call(&self, function: &str, argument: i64) -> Option<Cow<'_, str>> {
        let number = usize::try_from(argument).ok();
        self.highest_group.set(self.highest_group.get().max(number));
        let group = number.and_then(|number| self.groups.get(number).copied());
        (function == "match").then(|| group.unwrap_or_default().into())
    }
}

fn check_type(query: &PreparedQuery) -> Result<(), Flaw> {
    match &query.template.template_type {
        QueryTemplateType::Unknown(word) => Err(Flaw::Malformed(format!("Bad Template.Type '{word}'"))),
        _ => Ok(()),
    }
}

fn parse(path: Arguments<'_>, text: &GoStr) -> Result<proconsul_hil::Template, Flaw> {
    proconsul_hil::Template::parse(&text.to_str_lossy())
        .map_err(|error| Flaw::of(&error, format_args!("Bad format '{text}' in Service.{path}")))
}

fn count(bytes: &mut usize, text: &GoStr) -> Result<(), Flaw> {
    *bytes += text.len();
    if *bytes > TEMPLATE_TEXT_BYTES_MAX {
        return Err(Flaw::TooLarge(format!("the template's texts are longer than {TEMPLATE_TEXT_BYTES_MAX} bytes")));
    }
    Ok(())
}

fn pattern(source: &GoStr) -> Result<Option<GoRegex>, Flaw> {
    if source.len() > TEMPLATE_REGEXP_BYTES_MAX {
        return Err(Flaw::TooLarge(format!("Bad Regexp: it is longer than {TEMPLATE_REGEXP_BYTES_MAX} bytes")));
    }
    (!source.is_empty()).then(|| GoRegex::new(source)).transpose().map_err(|error| {
        let text = format!("Bad Regexp: {error}");
        if error == GoRegexError::TooBig { Flaw::TooLarge(text) } else { Flaw::Malformed(text) }
    })
}

/// Visits each text that has a `$`, with its path, in the order of Consul's fields.
fn each_interpolated(
    query: &mut ServiceQuery,
    mut visit: impl FnMut(Arguments<'_>, &mut GoStr) -> Result<(), Flaw>,
) -> Result<(), Flaw> {
    let mut visit =
        |path: Arguments<'_>, text: &mut GoStr| if text.contains(&b'$') { visit(path, text) } else { Ok(()) };
    visit(format_args!("Service"), &mut query.service)?;
    visit(format_args!("SamenessGroup"), &mut query.sameness_group)?;
    for (n, name) in numbered(&mut query.failover.datacenters) {
        visit(format_args!("Failover.Datacenters[{n}]"), name)?;
    }
    for (n, target) in numbered(&mut query.failover.targets) {
        visit(format_args!("Failover.Targets[{n}].Peer"), &mut target.peer)?;
        visit(format_args!("Failover.Targets[{n}].Datacenter"), &mut target.datacenter)?;
    }
    numbered(&mut query.ignore_check_ids).try_for_each(|(n, id)| visit(format_args!("IgnoreCheckIDs[{n}]"), id))?;
    visit(format_args!("Near"), &mut query.near)?;
    numbered(&mut query.tags).try_for_each(|(n, tag)| visit(format_args!("Tags[{n}]"), tag))?;
    for (field, meta) in [("NodeMeta", &mut query.node_meta), ("ServiceMeta", &mut query.service_meta)] {
        meta.iter_mut().flatten().try_for_each(|(key, value)| visit(format_args!("{field}[{key}]"), value))?;
    }
    visit(format_args!("Peer"), &mut query.peer)
}

fn numbered<T>(list: &mut List<T>) -> impl Iterator<Item = (usize, &mut T)> {
    list.iter_mut().flatten().enumerate()
}
