//! Awkward files give the expected Rust, or an error with their file and line. CI's step `protos` compiles that Rust.
use super::*;
use crate::codegen::trial::{cases, random};

#[test]
fn each_case_is_generated_or_refused_as_expected() {
    let mut wrong = Vec::new();
    for case in cases::ALL {
        match (generate(&case.set()), case.expected) {
            (Ok(text), Ok(parts)) | (Err(text), Err(parts)) => {
                let lacking = parts.iter().filter(|part| !text.contains(**part));
                wrong.extend(lacking.map(|part| format!("{} lacks {part:?} in {:.300}", case.name, text)));
            }
            (Ok(_), Err(_)) => wrong.push(format!("{} is accepted", case.name)),
            (Err(error), Ok(_)) => wrong.push(format!("{} is refused: {error}", case.name)),
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_random_set_is_generated_or_refused_by_its_file_and_line() {
    let results: Vec<_> = (0..20).map(random::set).map(|set| (generate(&set), set)).collect();
    for (result, set) in &results {
        for refusal in result.as_ref().err().into_iter().flat_map(|error| error.lines()) {
            let mut parts = refusal.split(':');
            assert!(set.contains_key(parts.next().unwrap()), "{refusal}");
            assert!(parts.next().unwrap().parse::<u32>().is_ok(), "{refusal}");
        }
    }
    assert!(results.iter().filter(|(result, _)| result.is_ok()).count() >= 10);
}

#[test]
fn only_comments_may_have_another_encoding() {
    let with = |declarations: &[u8]| {
        let root = tempfile::tempdir().unwrap();
        workspace::create(root.path(), &Set::new()).unwrap();
        fs::write(root.path().join("proto/a.proto"), [b"package a;\n", declarations].concat()).unwrap();
        make_crates(root.path()).map(drop).map_err(|error| error.to_string())
    };
    assert_eq!(with(b"// \xe9\nmessage M {}"), Ok(()));
    let error = with(b"message M { optional bytes b = 1 [default = '\xe9']; }").unwrap_err();
    assert!(error.starts_with("proto/a.proto:2: this line is not UTF-8"), "{error}");
}
