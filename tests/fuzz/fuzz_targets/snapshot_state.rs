#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| proconsul_fuzzing::snapshot_state(data));
