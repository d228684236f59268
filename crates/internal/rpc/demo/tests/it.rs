//! The demonstration, without a terminal.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
use std::process::Command;

#[test]
fn calls_leave_the_server_that_fails_and_return_to_it_and_none_fails() {
    let output = Command::new(env!("CARGO_BIN_EXE_proconsul-demo")).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(!text.contains('\x1b'), "colours without a terminal: {text}");

    let lines: Vec<_> = text.lines().collect();
    let calls_of_victim =
        |line: &str| line.split_whitespace().filter_map(|word| word.parse::<u32>().ok()).nth(1).unwrap();
    let killed = lines.iter().find(|line| line.starts_with("B is killed")).unwrap();
    let [.., last, total] = lines[..] else { panic!("{text}") };
    assert!(calls_of_victim(killed) == 0 && calls_of_victim(last) > 0, "{text}");
    assert!(total.starts_with("0 of ") && !total.starts_with("0 of 0"), "{text}");
}
