//! Parses ACL rules in HCL or JSON. For a text that Consul rejects too, the error message is the same as Consul's.
use std::collections::HashSet;

use proconsul_hcl::{Form, Item, Name, Position, Value, Written};
use proconsul_types::internal::GoQuoted;

use crate::{Level, Resource, Rule, ignored, rule::Rank};

/// Reason why a text is no policy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RulesError {
    /// The text is no HCL or JSON, or a value has the wrong form.
    #[error("Failed to parse ACL rules: {0}")]
    Malformed(String),
    /// A rule has no level, or one that its resource does not have.
    #[error("Invalid {place} policy: {rule}")]
    Level {
        /// The block's name, and `intentions` if that key is wrong.
        place: String,
        /// The rule, as Go prints it.
        rule: String,
    },
    /// A denial in a new policy would have no effect, as in a misspelt block, or a part of the text cannot be read. Consul accepts such a text.
    #[error("Failed to parse ACL rules: a part of them would be ignored. {0}")]
    Ignored(String),
}

/// Origin of a text, which decides how strictly it is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    New,
    /// A server has accepted the text before, so its ignored parts are no errors.
    Stored,
}

pub(crate) fn read(text: &[u8], origin: Origin) -> Result<Vec<Rule>, RulesError> {
    let text = std::str::from_utf8(text).map_err(|_| RulesError::Malformed("illegal UTF-8 encoding".into()))?;
    let items = proconsul_hcl::items(text).map_err(|error| RulesError::Malformed(error.to_string()))?;
    if origin == Origin::New {
        refuse_repeats(&items)?;
    }
    let reader = Reader { is_json: proconsul_hcl::is_json(text) };
    let mut stated = Vec::new();
    for &resource in Resource::ALL.iter().filter(|resource| **resource != Resource::Intention) {
        if resource.has_names() {
            stated.extend(reader.blocks(&items, resource, false)?);
            stated.extend(reader.blocks(&items, resource, true)?);
        } else {
            let (line, policy) = reader.text(&items, "root", resource.as_str())?;
            let rule =
                Stated { resource, is_prefix: false, name: "", line, policy, intentions: String::new(), block: None };
            stated.extend(Some(rule).filter(|rule| !rule.policy.is_empty()));
        }
    }
    let mut rules = Vec::new();
    stated.iter().try_for_each(|rule| rule.add_to(&mut rules))?;
    if origin == Origin::New {
        ignored::check_syntax(text)?;
        ignored::check_resources(&items)?;
        stated
            .iter()
            .try_for_each(|rule| rule.block.map_or(Ok(()), |block| ignored::check_rule(rule.resource, block)))?;
    }
    Ok(rules)
}

fn refuse_repeats(items: &[Item]) -> Result<(), RulesError> {
    let mut seen = HashSet::new();
    for Item { name, is_assigned, value, .. } in items {
        if let Form::Items(inner) = &value.form {
            refuse_repeats(inner)?;
        }
        if *is_assigned && !seen.insert((&name.text, name.is_quoted)) {
            return Err(RulesError::Malformed(format!(
                "The argument {} at {} was already set. Each argument can only be defined once",
                GoQuoted(&name.to_string()),
                name.at
            )));
        }
    }
    Ok(())
}

/// A rule whose levels are not checked yet.
struct Stated<'a> {
    resource: Resource,
    is_prefix: bool,
    name: &'a str,
    line: usize,
    policy: String,
    intentions: String,
    /// The rule as it is written; `None`: its resource has no names.
    block: Option<Labelled<'a>>,
}

pub(crate) fn block_name(resource: Resource, is_prefix: bool) -> String {
    format!("{}{}", resource.as_str(), if is_prefix { "_prefix" } else { "" })
}

impl Stated<'_> {
    fn add_to(&self, rules: &mut Vec<Rule>) -> Result<(), RulesError> {
        let rule = self.rule(self.resource, &self.policy).ok_or_else(|| self.invalid(""))?;
        if self.resource == Resource::Service {
            rules.push(match self.intentions.as_str() {
                "" => rule.implied_intentions(),
                word => self.rule(Resource::Intention, word).ok_or_else(|| self.invalid(" intentions"))?,
            });
        }
        // For a resource without names, a grant in capitals loses even against no rule.
        rules.extend(Some(rule).filter(|rule| rule.resource.has_names() || rule.rank.competes));
        Ok(())
    }

    fn rule(&self, resource: Resource, word: &str) -> Option<Rule> {
        let level =
            *resource.levels().iter().chain(&[Level::Deny]).find(|level| word.eq_ignore_ascii_case(level.as_str()))?;
        let rank = Rank { competes: level == Level::Deny || word == level.as_str(), ..Rank::of(level) };
        Some(Rule { resource, is_prefix: self.is_prefix, name: self.name.into(), level, line: self.line, rank })
    }

    fn invalid(&self, key: &str) -> RulesError {
        let (name, policy, intentions) = (GoQuoted(self.name), GoQuoted(&self.policy), GoQuoted(&self.intentions));
        let rule = match go_names(self.resource) {
            None => policy.to_string(),
            Some((kind, label)) => {
                let enterprise = ", EnterpriseRule:acl.EnterpriseRule{}";
                let rest = match self.resource {
                    Resource::Service => &format!(", Intentions:{intentions}{enterprise}"),
                    Resource::Key | Resource::Node => enterprise,
                    _ => "",
                };
                format!("&acl.{kind}Rule{{{label}:{name}, Policy:{policy}{rest}}}")
            }
        };
        RulesError::Level { place: block_name(self.resource, self.is_prefix) + key, rule }
    }
}

/// Names of a rule's type and of its label in Consul's errors; `None` for a resource without blocks.
fn go_names(resource: Resource) -> Option<(&'static str, &'static str)> {
    Some(match resource {
        Resource::Agent => ("Agent", "Node"),
        Resource::Key => ("Key", "Prefix"),
        Resource::Node => ("Node", "Name"),
        Resource::Service => ("Service", "Name"),
        Resource::Session => ("Session", "Node"),
        Resource::Event => ("Event", "Event"),
        Resource::Query => ("PreparedQuery", "Prefix"),
        _ => return None,
    })
}

/// Reader of the forms in which rules can be written.
struct Reader {
    is_json: bool,
}

/// A label, further labels, and the value under them.
pub(crate) type Labelled<'a> = (&'a Name, &'a [Name], &'a Written);

impl Reader {
    /// Reads the blocks of one name: `key "a" { … }`, `key { "a" { … } }`, or JSON's objects and lists of objects.
    fn blocks<'a>(
        &self,
        items: &'a [Item],
        resource: Resource,
        is_prefix: bool,
    ) -> Result<Vec<Stated<'a>>, RulesError> {
        let block = block_name(resource, is_prefix);
        let label = |item: &'a Item| item.labels.split_first().map(|(label, more)| (label, more, &item.value));
        let mut labelled: Vec<Labelled<'a>> = named(items, &block).filter_map(label).collect();
        for value in named(items, &block).filter(|item| item.labels.is_empty()).flat_map(|item| self.each(&item.value))
        {
            match &value.form {
                Form::Items(inner) => labelled.extend(inner.iter().flat_map(|item| {
                    self.each(&item.value).iter().map(|value| (&item.name, item.labels.as_slice(), value))
                })),
                Form::List(elements) if elements.is_empty() => {}
                Form::List(_) => {
                    return Err(
                        self.malformed(value.at, &format!("root.{block}: a rule needs a label, and stands in no list"))
                    );
                }
                Form::Scalar(_) => return Err(self.malformed(value.at, "unknown slice type: *ast.LiteralType")),
            }
        }
        let read = |(position, (label, more, value)): (usize, Labelled<'a>)| {
            let path = format!("root.{block}[{position}]");
            let alone;
            let body = match &value.form {
                Form::Items(_) if more.len() == 1 => &[][..],
                Form::Items(body) => body,
                // `key { policy = "read" }` is a rule for the name `policy`.
                Form::Scalar(_) => {
                    alone = [Item { name: label.clone(), labels: Vec::new(), is_assigned: true, value: value.clone() }];
                    &alone
                }
                Form::List(_) => {
                    return Err(
                        self.malformed(value.at, &format!("{path}: not an object type for struct (*ast.ListType)"))
                    );
                }
            };
            let (_, policy) = self.text(body, &path, "Policy")?;
            let (_, intentions) =
                self.text(if resource == Resource::Service { body } else { &[] }, &path, "Intentions")?;
            let block = Some((label, more, value));
            Ok(Stated { resource, is_prefix, name: &label.text, line: label.at.line, policy, intentions, block })
        };
        labelled.into_iter().enumerate().map(read).collect()
    }

    /// The value itself; in JSON, each object of a list of objects.
    fn each<'a>(&self, value: &'a Written) -> &'a [Written] {
        let are_objects = |all: &[Written]| !all.is_empty() && all.iter().all(|one| matches!(one.form, Form::Items(_)));
        match &value.form {
            Form::List(elements) if self.is_json && are_objects(elements) => elements,
            _ => std::slice::from_ref(value),
        }
    }

    /// Line and last value of a key; empty if it is not set.
    fn text(&self, items: &[Item], path: &str, key: &str) -> Result<(usize, String), RulesError> {
        named(items, key).try_fold((0, String::new()), |_, Item { name, labels, value, .. }| {
            let (at, kind) = match &value.form {
                Form::Scalar(Value::Text(text)) => return Ok((name.at.line, text.clone())),
                Form::Scalar(Value::Int(number)) => return Ok((name.at.line, number.to_string())),
                Form::Scalar(_) => (value.at, "LiteralType"),
                Form::List(_) => (value.at, "ListType"),
                Form::Items(inner) => {
                    let first = labels.first().or(inner.first().map(|item| &item.name));
                    (first.map_or(value.at, |name| name.at), "ObjectList")
                }
            };
            Err(self.malformed(at, &format!("{path}.{key}: unknown type for string *ast.{kind}")))
        })
    }

    fn malformed(&self, at: Position, cause: &str) -> RulesError {
        RulesError::Malformed(if self.is_json { format!("At -: {cause}") } else { format!("At {at}: {cause}") })
    }
}

/// Items with a name, in any letter case.
fn named<'a>(items: &'a [Item], name: &str) -> impl Iterator<Item = &'a Item> {
    items.iter().filter(move |item| item.name.text.eq_ignore_ascii_case(name))
}
