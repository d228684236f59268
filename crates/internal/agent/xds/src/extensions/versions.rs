//! Version constraints such as `>= 1.31, < 1.35` and `~> 1.33.0`, with the rules of `hashicorp/go-version`.
use std::cmp::Ordering;

/// Operators, each before its prefixes. No operator means `=`.
const OPERATORS: [&str; 8] = ["~>", ">=", "<=", "!=", ">", "<", "=", ""];

/// Returns whether a released version meets all of the constraints; `None`: a constraint is malformed.
pub(super) fn allows(constraints: &str, version: [u32; 3]) -> Option<bool> {
    let version = version.map(u64::from);
    constraints.split(',').try_fold(true, |all, one| Some(meets(one.trim(), &version)? && all))
}

fn meets(constraint: &str, version: &[u64; 3]) -> Option<bool> {
    let (operator, bound) =
        OPERATORS.into_iter().find_map(|it| Some((it, constraint.strip_prefix(it)?.trim_start())))?;
    let bound = bound.strip_prefix('v').unwrap_or(bound).split('+').next()?;
    let (numbers, prerelease) =
        bound.split_at(bound.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(bound.len()));
    let mut numbers: Vec<u64> = numbers.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
    let stated = numbers.len();
    numbers.resize(stated.max(version.len()), 0);
    // A release comes after the prereleases that have its numbers.
    let padded = version.iter().chain(std::iter::repeat(&0)).take(numbers.len());
    let order = padded.cmp(&numbers).then(if prerelease.is_empty() { Ordering::Equal } else { Ordering::Greater });
    Some(match operator {
        // Only the last number that the constraint states may grow.
        "~>" => prerelease.is_empty() && stated <= 3 && order.is_ge() && version[..stated - 1] == numbers[..stated - 1],
        ">=" => order.is_ge(),
        "<=" => order.is_le(),
        "!=" => order.is_ne(),
        ">" => order.is_gt(),
        "<" => order.is_lt(),
        _ => order.is_eq(),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn constraints_on_one_version() {
        let met =
            ["1.33.2", "= v1.33.2+x", ">= 1.31, < 1.35", "~> 1.30", "~> 1.33.0", "~> 1", "> 1.33.2-rc.1", "1.33.2.0"];
        let unmet =
            ["1.33", "!= 1.33.2", "> 1.33.2", "~> 1.32.0", "~> 2", ">= 1, < 1.33.2", "~> 1.33.0-rc", "1.33.2rc1"];
        let malformed = ["", ">=", "1..2", "=> 1", "< 1, x"];
        for (list, expected) in [(&met[..], Some(true)), (&unmet, Some(false)), (&malformed, None)] {
            for constraints in list {
                assert_eq!(allows(constraints, [1, 33, 2]), expected, "{constraints}");
            }
        }
    }

    proptest! {
        #[test]
        fn a_constraint_and_its_opposite_disagree(bound in "[ v0-9.+a~é-]{0,10}", version in [0u32..3, 0u32..3, 0u32..3]) {
            let opposite = allows(&format!("< {bound}"), version).map(|is_met| !is_met);
            prop_assert_eq!(allows(&format!(">= {bound}"), version), opposite);
        }
    }
}
