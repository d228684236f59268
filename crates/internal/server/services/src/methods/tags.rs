//! Tags that a query asks for.
use std::{borrow::Cow, collections::HashSet};

use proconsul_msgpack::GoStr;
use proconsul_structs::catalog::ServiceSpecificRequest;
use proconsul_types::internal::fold::fold;

/// Number of tags up to which repetitions cost less than removing them.
const FEW_TAGS: usize = 8;

/// Returns the tags that the instances of a response must have.
pub(crate) fn required(request: &ServiceSpecificRequest) -> Cow<'_, [GoStr]> {
    if !request.tag_filter || request.connect {
        Cow::Borrowed(&[])
    } else if request.service_tag.is_empty() {
        wanted(request)
    } else {
        // Clients before 1.3 send a single tag.
        Cow::Borrowed(std::slice::from_ref(&request.service_tag))
    }
}

/// Returns the tags of a request without repetitions, letter case aside.
///
/// The comparison with an instance stops at the first tag that it lacks. So distinct tags cost no more than the instance has, while a
/// million repetitions would be compared with every instance.
fn wanted(request: &ServiceSpecificRequest) -> Cow<'_, [GoStr]> {
    let tags = request.service_tags.as_deref().unwrap_or_default();
    if tags.len() <= FEW_TAGS {
        return Cow::Borrowed(tags);
    }
    let mut seen = HashSet::new();
    tags.iter().filter(|tag| seen.insert(fold(tag))).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_tags_are_compared_once() {
        let tags = ["v1", "V1", "blue"].repeat(1000).into_iter().map(GoStr::from).collect();
        let request = ServiceSpecificRequest { service_tags: Some(tags), ..ServiceSpecificRequest::default() };
        assert_eq!(*wanted(&request), ["v1", "blue"].map(GoStr::from));
    }
}
