//! Version in an agent's build tag.

/// Returns the first three numbers with dots between them, as in `1.21.4+ent:3a5e1f2c`, without leading zeros. `None`: there are
/// none, or one is out of range.
pub(super) fn of(build: &str) -> Option<String> {
    let mut before = ' ';
    let starts = build.char_indices().filter(|(_, letter)| {
        let before = std::mem::replace(&mut before, *letter);
        letter.is_ascii_digit() && !before.is_ascii_digit()
    });
    let [major, minor, patch] = starts.map(|(at, _)| &build[at..]).find_map(three_numbers)?;
    let number = |digits: &str| digits.parse::<i64>().ok();
    Some(format!("{}.{}.{}", number(major)?, number(minor)?, number(patch)?))
}

/// Splits three numbers off the start of a text.
fn three_numbers(text: &str) -> Option<[&str; 3]> {
    let (major, rest) = text.split_once('.')?;
    let (minor, rest) = rest.split_once('.')?;
    let patch = &rest[..rest.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(rest.len())];
    let numbers = [major, minor, patch];
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    numbers.into_iter().all(is_number).then_some(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Expected versions are those of `metadata.Build` in Consul 1.21.4.
    #[test]
    fn a_build_tag_has_the_version_that_consul_finds() {
        for (build, version) in [
            ("1.21.4:3a5e1f2c", Some("1.21.4")),
            ("1.21.4+ent:3a5e1f2c", Some("1.21.4")),
            ("1.22.0dev:", Some("1.22.0")),
            ("v01.002.3.4", Some("1.2.3")),
            ("é1.2 12.3.45", Some("12.3.45")),
            ("1..2.3.4", Some("2.3.4")),
            ("", None),
            ("1.21", None),
            ("1.21.x", None),
            ("1.2.99999999999999999999 1.2.3", None),
        ] {
            assert_eq!(of(build).as_deref(), version, "{build:?}");
        }
    }
}
