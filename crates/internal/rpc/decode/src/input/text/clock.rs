//! Parses the timestamps that tcpdump, tshark and similar tools print before each packet in their text output.

use std::time::Duration;

const DAY: Duration = Duration::from_secs(86_400);

/// The maximum number of words that may precede the timestamp in a line: a date, and the packet's number.
const WORDS_BEFORE_MAX: usize = 2;

/// Parses the timestamp in a line that describes a packet.
///
/// It accepts tcpdump's `12:34:56.789012 IP …` and `1797615672.761866 IP …`, optionally after a date or a number. It
/// also accepts tshark's `3 0.000139 10.0.0.1 → …` and `Epoch Time: …`, and the formats that text2pcap accepts.
pub(super) fn of(line: &str) -> Option<Duration> {
    let line = line.trim();
    if let Some(("Epoch Time" | "Epoch Arrival Time", time)) = line.split_once(": ") {
        return seconds(time.split_whitespace().next()?);
    }
    for word in line.split_whitespace().take(WORDS_BEFORE_MAX + 1) {
        let word = word.split_once('T').map_or(word, |(date, time)| if date.contains('-') { time } else { word });
        let since = || word.contains('.').then(|| seconds(word)).flatten();
        if let Some(time) = of_day(word).or_else(since) {
            return Some(time);
        }
        if !word.starts_with(|c: char| c.is_ascii_digit()) {
            return None;
        }
    }
    None
}

/// Parses `hh:mm:ss`, with or without a fraction of a second.
fn of_day(word: &str) -> Option<Duration> {
    let mut parts = word.trim_end_matches('Z').splitn(3, ':');
    let hours: u64 = parts.next()?.parse().ok().filter(|hours| *hours < 24)?;
    let minutes: u64 = parts.next()?.parse().ok().filter(|minutes| *minutes < 60)?;
    let seconds = seconds(parts.next()?).filter(|seconds| seconds.as_secs() <= 60)?;
    Some(Duration::from_secs(hours * 3600 + minutes * 60) + seconds)
}

/// Parses seconds, with or without a fraction after a point or a comma.
fn seconds(word: &str) -> Option<Duration> {
    let (whole, part) = word.split_once(['.', ',']).unwrap_or((word, "0"));
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let nanos = || format!("{part:0<9}").get(..9)?.parse().ok();
    if digits(whole) && digits(part) { Some(Duration::new(whole.parse().ok()?, nanos()?)) } else { None }
}

/// Converts timestamps to the time since the first one.
///
/// A time of day that falls by more than half a day has passed midnight. Times that begin at zero and ever decrease are
/// taken as differences from the previous packet, as `tcpdump -ttt` prints them. A missing time repeats the previous
/// one.
pub(super) fn since_first(times: impl Iterator<Item = Option<Duration>>) -> Vec<Duration> {
    let mut last = Duration::ZERO;
    let given: Vec<Duration> = times
        .map(|time| {
            last = time.unwrap_or(last);
            last
        })
        .collect();
    let first = given.first().copied().unwrap_or_default();
    let falls = |by: Duration| given.windows(2).any(|pair| pair[0] > pair[1] + by);
    let steps = first.is_zero() && falls(Duration::ZERO);
    let (mut before, mut sum) = (first, Duration::ZERO);
    given
        .iter()
        .map(|time| {
            sum += match *time {
                time if steps => time,
                time if before > time + DAY / 2 => (time + DAY).saturating_sub(before),
                time => time.saturating_sub(before),
            };
            before = before.max(*time).min(*time + DAY / 2);
            sum
        })
        .collect()
}
