//! Numbers in Go's notation.
use proconsul_types::internal::GoQuoted;

/// Parses a signed integer with an optional base prefix.
///
/// # Errors
/// The same as in Go's `strconv.ParseInt`.
pub fn parse_int(text: &str) -> Result<i64, String> {
    const RANGE: &str = "value out of range";
    let refusal = |why| format!("strconv.ParseInt: parsing {}: {why}", GoQuoted(text));
    let sign = if text.starts_with('-') { -1 } else { 1 };
    match proconsul_bexpr::go_uint(text.strip_prefix(['-', '+']).unwrap_or(text).as_bytes()) {
        Ok(magnitude) => i64::try_from(sign * i128::from(magnitude)).map_err(|_| refusal(RANGE)),
        Err(error) => Err(refusal(if error.ends_with(RANGE) { RANGE } else { "invalid syntax" })),
    }
}

/// Formats a float with the fewest digits, as `%g` does.
pub fn float(number: f64) -> String {
    let scientific = format!("{number:e}");
    match scientific.split_once('e').and_then(|(digits, power)| Some((digits, power.parse::<i32>().ok()?))) {
        Some((digits, power)) if !(-4..6).contains(&power) => format!("{digits}e{power:+03}"),
        None if number.is_infinite() => if number > 0.0 { "+Inf" } else { "-Inf" }.into(),
        _ => number.to_string(),
    }
}
