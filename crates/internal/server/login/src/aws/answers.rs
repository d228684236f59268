//! Answers of STS and IAM.
use proconsul_types::internal::GoQuoted;
use roxmltree::{Document, Node};

use crate::identity::Entity;

/// Most start tags of an answer; an entity with AWS's maximum of 50 tags has about 170. It bounds the XML parser's recursion.
const ELEMENTS_MAX: usize = 256;

/// Role or user that signed a request.
pub(super) struct Principal {
    /// Name to compare with the bound ones. It has the entity's path only if IAM was asked.
    pub(super) arn: String,
    pub(super) entity: Entity,
}

/// Reads the answer to `GetCallerIdentity`.
pub(super) fn caller(xml: &str) -> Result<Principal, String> {
    let document = document(xml, "GetCallerIdentity").ok_or("error parsing STS response")?;
    let result = result(&document, "GetCallerIdentity", "STS")?;
    let (arn, name) = pathless(&text(result, "Arn"))?;
    let id = text(result, "UserId").split(':').next().unwrap_or_default().into();
    Ok(Principal { arn, entity: Entity { name, id, account: text(result, "Account"), ..Entity::default() } })
}

/// Reads the answer to `Get{kind}`, which must be about the same entity.
pub(super) fn add_details(principal: &mut Principal, kind: &str, xml: &str) -> Result<(), String> {
    let action = format!("Get{kind}");
    let document = document(xml, &action).ok_or("error parsing IAM response: body of GetRole or GetUser is invalid")?;
    let result = result(&document, &action, &action).map_err(|error| format!("error parsing IAM response: {error}"))?;
    let entity = children(result, kind).find(|entity| text(*entity, &format!("{kind}Id")) == principal.entity.id);
    let entity = entity.ok_or("unique id mismatch in login token")?;
    let tags = children(entity, "Tags").flat_map(|tags| children(tags, "member"));
    principal.entity.tags = tags.map(|tag| (text(tag, "Key"), text(tag, "Value"))).collect();
    principal.entity.path = text(entity, "Path");
    principal.arn = text(entity, "Arn");
    Ok(())
}

/// Converts the ARN of a user, a role or a role's session to the ARN of the entity without its path, and the entity's name.
fn pathless(arn: &str) -> Result<(String, String), String> {
    let unrecognized = || Err(format!("unrecognized arn: {}", GoQuoted(arn)));
    let ["arn", partition, "iam" | "sts", _, account, resource] = arn.split(':').collect::<Vec<_>>()[..] else {
        return unrecognized();
    };
    let (kind, name) = match resource.split('/').collect::<Vec<_>>()[..] {
        ["assumed-role", name, _, ..] => ("role", name),
        [kind @ ("role" | "user"), .., name] => (kind, name),
        [kind, _, ..] if kind != "assumed-role" => {
            return Err(format!("unrecognized principal type: {}", GoQuoted(kind)));
        }
        _ => return unrecognized(),
    };
    if [partition, account, name].contains(&"") {
        return unrecognized();
    }
    Ok((format!("arn:{partition}:iam::{account}:{kind}/{name}"), name.into()))
}

fn document<'a>(xml: &'a str, action: &str) -> Option<Document<'a>> {
    if xml.matches('<').count() - xml.matches("</").count() > ELEMENTS_MAX {
        return None;
    }
    Document::parse(xml.trim())
        .ok()
        .filter(|document| document.root_element().tag_name().name() == format!("{action}Response"))
}

fn result<'a>(document: &'a Document<'_>, action: &str, origin: &str) -> Result<Node<'a, 'a>, String> {
    match children(document.root_element(), &format!("{action}Result")).collect::<Vec<_>>()[..] {
        [result] => Ok(result),
        ref all => Err(format!("received {} identities in {origin} response but expected 1", all.len())),
    }
}

fn children<'a>(parent: Node<'a, 'a>, name: &str) -> impl Iterator<Item = Node<'a, 'a>> {
    parent.children().filter(move |child| child.tag_name().name() == name)
}

fn text(parent: Node<'_, '_>, name: &str) -> String {
    children(parent, name).find_map(|child| child.text()).unwrap_or_default().into()
}
