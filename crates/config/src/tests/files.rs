//! Files and directories: their order, and errors in reading them.
use super::*;
use crate::files::{decode_hcl, decode_text};

#[test]
fn files_are_told_apart_by_their_names() {
    let error = load_texts(&[("a.conf", "node_name = \"a\"")]).unwrap_err().to_string();
    assert!(error.contains("ends in .hcl or .json"), "{error}");
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("a.json");
    fs::write(&file, "node_name = \"a\"").unwrap();
    for path in [file, directory.path().to_owned()] {
        let flags = Flags { format: Some(Format::Hcl), ..Flags::default() };
        assert_eq!(load_with(&[path], &flags, Config::dev()).unwrap().server.node_name, "a");
    }
    let error = load(&["/no/such/file.hcl".into()], Config::dev()).unwrap_err();
    assert!(matches!(error, ConfigError::Read { .. }));
}

#[test]
fn a_file_that_is_too_long_or_no_text_is_refused() {
    let long = " ".repeat(usize::try_from(FILE_BYTES_MAX).unwrap() + 1);
    assert!(matches!(hcl(&long), Err(ConfigError::TooLong { .. })));
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("a.hcl");
    fs::write(&file, b"a = 1\nb = \xff").unwrap();
    assert!(matches!(load(std::slice::from_ref(&file), Config::dev()), Err(ConfigError::NotText { line: 2, .. })));
    fs::write(&file, "a = 1".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).unwrap();
    let error = load(&[file], Config::dev()).unwrap_err().to_string();
    assert!(error.contains("UTF-16 without a byte-order mark"), "{error}");
}

#[test]
fn a_byte_order_mark_decides_the_encoding_and_only_a_comment_may_have_an_invalid_byte() {
    let units = || "\u{feff}a = \"ä\"".encode_utf16();
    for bytes in [units().flat_map(u16::to_le_bytes).collect::<Vec<_>>(), units().flat_map(u16::to_be_bytes).collect()]
    {
        assert_eq!(decode_text(&bytes).unwrap(), "a = \"ä\"");
        let error = decode_text(&bytes[..bytes.len() - 1]).unwrap_err().to_string();
        assert!(error.starts_with("line 1: damaged UTF-16"), "{error}");
    }
    assert_eq!(decode_text(b"# a\rb = 1").unwrap(), "# a\nb = 1");
    assert!(decode_hcl(b"# \xe4\na = 1 /* \xe4 */ // \xe4").is_ok());
    for value in [&b"a = \"# \xe4\""[..], b"a \"\xe4\" {}", b"a = [{ b = \"\xe4\" }]", b"a = <<E\n# \xe4\nE\n"] {
        let error = decode_hcl(&[b"# \xe4\n", value].concat()).unwrap_err().to_string();
        assert!(error.starts_with("line 2: not UTF-8"), "{error}");
    }
    assert!(decode_hcl(b"{\"a\": \"\xe4\"}").is_err());
    assert!(decode_text(b"#secret\xe4").is_err(), "a token is no HCL, and has no comments");
}

#[test]
fn broken_files_are_told_with_their_place() {
    let error = load_texts(&[("a.json", "{\"node_name\": \"a\",\n }")]).unwrap_err().to_string();
    assert!(error.ends_with("a.json:2:2: trailing comma. Remove the comma before this bracket"), "{error}");
    let error = load_texts(&[("a.json", "[]")]).unwrap_err().to_string();
    assert!(error.ends_with("a.json:1: the file is a list: it must be an object of keys"), "{error}");
    let error = hcl("ports { server: 8300 }").unwrap_err().to_string();
    let expected = "a.hcl:1:15: A colon stands between a name and its value. Write `=` in its place";
    assert!(error.ends_with(expected), "{error}");
}

#[test]
fn a_directory_is_read_in_the_order_of_names() {
    let directory = TempDir::new().unwrap();
    for name in ["b.json", "a.hcl", "c.txt", "B.hcl"] {
        fs::write(directory.path().join(name), "").unwrap();
    }
    fs::create_dir(directory.path().join("d.hcl")).unwrap();
    let names = |files: &[PathBuf]| -> Vec<String> {
        files.iter().map(|file| file.file_name().unwrap().to_string_lossy().into_owned()).collect()
    };
    let listed = Directory::list(directory.path(), None).unwrap();
    assert_eq!(
        (names(&listed.files).join(" "), names(&listed.others).join(" ")),
        ("B.hcl a.hcl b.json".into(), "c.txt".into())
    );
    let listed = Directory::list(directory.path(), Some(Format::Json)).unwrap();
    assert_eq!(names(&listed.files), ["B.hcl", "a.hcl", "b.json", "c.txt"]);
    assert!(matches!(Directory::list(&directory.path().join("none"), None), Err(ConfigError::Read { .. })));
}

#[test]
fn errors_in_the_data_directory_say_that_it_is_one() {
    let (directory, other) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let load_with_data_in = |data_dir: &Path| {
        fs::write(directory.path().join("a.hcl"), format!("data_dir = {:?}", data_dir.join("."))).unwrap();
        load(&[directory.path().to_owned()], Config::dev())
    };
    load_with_data_in(directory.path()).expect("released versions start, as long as they have stored no JSON");
    fs::write(directory.path().join("server_metadata.json"), r#"{"last_seen_unix": 1}"#).unwrap();
    for (data_dir, is_named) in [(directory.path(), true), (other.path(), false)] {
        let error = load_with_data_in(data_dir).unwrap_err().to_string();
        assert!(error.contains("last_seen_unix"), "{error}");
        assert_eq!(error.contains("is also the data directory"), is_named, "{error}");
    }
}

#[test]
fn long_files_are_refused_or_read_in_bounded_time() {
    let full = |item: &str, from: &str| from.to_owned() + &item.repeat(200_000 / item.len());
    let numbered: String = (0..15_000).map(|n| format!("k{n} = {n}\n")).collect();
    for text in [
        full("a = 1 b = \"c\" ", ""),
        full("k {\n", ""),
        full("k {}\n", ""),
        full("\"", ""),
        full("[", "a = "),
        full("1,", "a = ["),
        full("\\\"", "a = \""),
        full("${", "a = \""),
        full("/*", ""),
        numbered,
    ] {
        for name in ["a.hcl", "a.json"] {
            let began = std::time::Instant::now();
            assert!(load_texts(&[(name, &text)]).is_err());
            // A few seconds in a debug build on a slow machine; quadratic time would exceed the limit by far.
            let what = format!("{:?} in {name}", &text[..20]);
            proconsul_testkit::report_time(&what, began.elapsed(), Duration::from_secs(60));
        }
    }
}
