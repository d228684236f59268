//! Parses the whole numbers of the command line, and checks their ranges.
use std::{
    fmt::Display,
    num::{IntErrorKind, ParseIntError},
    ops::RangeInclusive,
    str::FromStr,
};

/// Parses a whole number.
///
/// # Errors
/// The text is no whole number, or too great.
pub(crate) fn whole<T: FromStr<Err = ParseIntError>>(text: &str) -> Result<T, String> {
    text.trim().parse().map_err(|error: ParseIntError| {
        let why = match error.kind() {
            IntErrorKind::PosOverflow => "it is too large",
            _ => "expected a whole number, 0 or more",
        };
        why.to_owned()
    })
}

/// Parses a whole number within bounds.
///
/// # Errors
/// The text is no whole number, or out of bounds.
pub(crate) fn within<T: FromStr<Err = ParseIntError> + PartialOrd + Display>(
    text: &str,
    bounds: RangeInclusive<T>,
) -> Result<T, String> {
    let number = whole(text)?;
    if bounds.contains(&number) {
        Ok(number)
    } else {
        Err(format!("from {} to {} is possible", bounds.start(), bounds.end()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_number_is_told_what_is_wanted() {
        assert_eq!((whole::<u16>("65535"), within("7", 1..=7_u32)), (Ok(65_535), Ok(7)));
        for (text, why) in
            [("", "whole number"), ("abc", "whole number"), ("-1", "whole number"), ("1.5", "whole number")]
        {
            assert!(whole::<u16>(text).is_err_and(|error| error.contains(why)), "{text}");
        }
        assert!(whole::<u16>("65536").is_err_and(|error| error.contains("too large")));
        assert_eq!(within("8", 1..=7_u32), Err("from 1 to 7 is possible".to_owned()));
    }
}
