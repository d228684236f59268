//! Go's durations as text.

use proconsul_structs::{DurationError, GoDuration};

#[test]
fn durations_read_as_go_reads_them() {
    // From Go's documentation and tests of time.ParseDuration.
    let cases: &[(&str, i64)] = &[
        ("0", 0),
        ("-0", 0),
        ("+0", 0),
        ("5s", 5_000_000_000),
        ("+5s", 5_000_000_000),
        ("30s", 30_000_000_000),
        ("1478s", 1_478_000_000_000),
        ("5.0s", 5_000_000_000),
        ("5.6s", 5_600_000_000),
        ("5.s", 5_000_000_000),
        (".5s", 500_000_000),
        ("1.004s", 1_004_000_000),
        ("100.00100s", 100_001_000_000),
        ("10ns", 10),
        ("11us", 11_000),
        ("12\u{b5}s", 12_000),
        ("12\u{3bc}s", 12_000),
        ("13ms", 13_000_000),
        ("14s", 14_000_000_000),
        ("15m", 900_000_000_000),
        ("16h", 57_600_000_000_000),
        ("3h30m", 12_600_000_000_000),
        ("10.5s4m", 250_500_000_000),
        ("1h2m3s4ms5us6ns", 3_723_004_005_006),
        ("39h9m14.425s", 140_954_425_000_000),
        ("52763797000ns", 52_763_797_000),
        ("0.3333333333333333333h", 1_199_999_999_999),
        ("9007199254740993ns", 9_007_199_254_740_993),
        ("9223372036854775807ns", 9_223_372_036_854_775_807),
        ("9223372036.854775807s", 9_223_372_036_854_775_807),
        ("0.100000000000000000000h", 360_000_000_000),
        ("1.5h", 5_400_000_000_000),
        ("-0s", 0),
        ("-2s", -2_000_000_000),
        ("-9223372036854775808ns", i64::MIN),
    ];
    for (text, nanos) in cases {
        assert_eq!(text.parse(), Ok(GoDuration(*nanos)), "{text}");
    }
}

/// Texts as Go 1.24 gives them.
#[test]
fn what_is_wrong_can_be_said_in_gos_words() {
    let check = |text: &[u8], said: &str| {
        assert_eq!(GoDuration::parse_as_go(text), Err(format!("time: {said}")));
    };
    check(b"bogus", "invalid duration \"bogus\"");
    check(b"", "invalid duration \"\"");
    check(b"10", "missing unit in duration \"10\"");
    check(b"1h10", "missing unit in duration \"1h10\"");
    check(b"10d", "unknown unit \"d\" in duration \"10d\"");
    check(b"-1h2 s3", "unknown unit \" s\" in duration \"-1h2 s3\"");
    check(b"99999999999999999999d", "invalid duration \"99999999999999999999d\"");
    check(b"3000000h", "invalid duration \"3000000h\"");
    check(b".s", "invalid duration \".s\"");
    check("1\u{3bc}".as_bytes(), "unknown unit \"\\xce\\xbc\" in duration \"1\\xce\\xbc\"");
    check(b"a\"\\\n\xff", "invalid duration \"a\\\"\\\\\\x0a\\xff\"");
    assert_eq!(GoDuration::parse_as_go(b"1m30s"), Ok(GoDuration(90_000_000_000)));
}

#[test]
fn what_go_refuses_is_refused_with_its_reason() {
    use DurationError::*;
    let cases: &[(&str, DurationError)] = &[
        ("", Form),
        ("3", NoUnit),
        ("3.5", NoUnit),
        ("1m30", NoUnit),
        ("-", Form),
        ("s", Form),
        (".", Form),
        ("-.", Form),
        (".s", Form),
        ("+.s", Form),
        ("1d", Form),
        ("1 s", Form),
        ("2S", Form),
        ("\u{85}\u{85}", Form),
        ("hello \u{ffff} world", Form),
        ("9223372036854775810ns", Range),
        ("9223372036854775808ns", Range),
        ("9223372036854.775808s", Range),
        ("99999999999999999999h", Range),
        ("3000000h", Range),
        ("-9223372036854775809ns", Range),
    ];
    for (text, error) in cases {
        assert_eq!(text.parse::<GoDuration>(), Err(*error), "{text}");
    }
}

#[test]
fn durations_are_written_as_go_writes_them_and_read_back() {
    // From Go's tests of Duration.String.
    for (nanos, text) in [
        (0, "0s"),
        (1, "1ns"),
        (1_100, "1.1\u{b5}s"),
        (2_200_000, "2.2ms"),
        (3_300_000_000, "3.3s"),
        (245_000_000_000, "4m5s"),
        (245_001_000_000, "4m5.001s"),
        (18_367_001_000_000, "5h6m7.001s"),
        (480_000_000_001, "8m0.000000001s"),
        (7_200_000_000_000, "2h0m0s"),
        (-250_000_000, "-250ms"),
        (i64::MAX, "2562047h47m16.854775807s"),
        (i64::MIN, "-2562047h47m16.854775808s"),
    ] {
        assert_eq!(GoDuration(nanos).to_string(), text);
        assert_eq!(text.parse(), Ok(GoDuration(nanos)));
    }
}
