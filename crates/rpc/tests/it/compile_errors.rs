//! A mistake in a declaration is a compile error at the user's own line.
use std::{
    any::TypeId,
    env, fs,
    io::Write,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::LazyLock,
};

/// Each case is a program whose faulty line ends with `//`, and the text of its first error.
const CASES: &[(&str, &str)] = &[
    ("#[service]\nstruct A; //", "belongs on a trait"),
    ("#[service(typed_error)]\ntrait A {\nasync fn b(&self) -> Result<u8>; //\n}", "`#[rpc(typed_error = false)]`"),
    ("#[service(rename = \"B\")] //\ntrait A {}", "the only option of a service"),
    ("#[service(name = \"a.b\")] //\ntrait A {}", "letters, digits"),
    ("#[service]\ntrait A<T> {} //", "a service cannot be generic"),
    ("#[service]\ntrait A {} //", "a service needs a method"),
    ("#[service]\ntrait A {\ntype B; //\n}", "a service has only methods"),
    ("#[service]\ntrait A {\nfn b(&self) -> Result<()>; //\n}", "is `async fn`"),
    ("#[service]\ntrait A {\nasync fn b<T>(&self) -> Result<()>; //\n}", "a method cannot be generic"),
    ("#[service]\ntrait A {\nasync fn b(&mut self) -> Result<()>; //\n}", "takes `&self`"),
    ("#[service]\ntrait A {\nasync fn b() -> Result<()>; //\n}", "takes `&self`"),
    ("#[service]\ntrait A {\nasync fn new(&self) -> Result<()>; //\n}", "rename the method"),
    ("#[service]\ntrait A {\nasync fn b(&self)\n-> &'static str; //\n}", "a reply is decoded by the client"),
    ("#[service]\ntrait A {\n#[rpc(typed_error)]\nasync fn b(&self) -> u8; //\n}", "returns `Result<Reply, Error>`"),
    ("#[service]\ntrait A {\nasync fn b(&self) -> Result<(), ()>; //\n}", "without `#[rpc(typed_error)]`"),
    ("#[service]\ntrait A {\n#[rpc(typed_error)]\nasync fn b(&self) -> Result<(), ()>; //\n}", "needs `Display`"),
    ("#[service]\ntrait A {\nasync fn b(&self,\nc: &str, //\n) -> Result<()>;\n}", "`String` for `&str`"),
    ("#[service]\ntrait A {\nasync fn b(&self,\n_: u8, //\n) -> Result<()>;\n}", "an argument needs a name"),
    ("#[service]\ntrait A {\n#[rpc(idempotent)] //\nasync fn b(&self) -> Result<()>;\n}", "`repeatable`, `watch` and"),
    (
        "#[service]\ntrait A {\n#[rpc(watch)]\nasync fn b(&self) -> Result<u8>; //\n}",
        "returns `Result<Watched<Value>>`",
    ),
    ("#[service]\ntrait A {\nasync fn b(&self) -> Result<Watched<u8>>; //\n}", "needs `#[rpc(watch)]`"),
    (
        "#[service]\ntrait A {\nasync fn b(&self) -> Result<()>;\n#[rpc(name = \"B\")]\nasync fn c(&self) -> Result<()>; //\n}",
        "two methods are named `A.B`",
    ),
    (
        "struct Plain;\n#[service]\ntrait A {\nasync fn b(&self, c: Plain) -> Result<()>; //\n}",
        "`Plain` cannot be the argument or the reply of a method",
    ),
    (
        "struct Plain;\n#[service]\ntrait A {\nasync fn b(&self) -> Result<Plain>; //\n}",
        "`Plain` cannot be the argument or the reply of a method",
    ),
    (
        "#[service]\ntrait A {\nasync fn b(&self)\n-> Result<(), u8>; //\n}",
        "`std::error::Error` is not implemented for `u8`",
    ),
    (
        "#[service]\ntrait A {\nasync fn b(&self, c: Streaming<u8>, d: Streaming<u8>) -> Result<()>; //\n}",
        "one stream of requests",
    ),
    (
        "#[service]\ntrait A {\n#[rpc(repeatable)]\nasync fn b(&self, c: Streaming<u8>) -> Result<()>; //\n}",
        "cannot be sent twice",
    ),
    (
        "#[service]\ntrait A {\nasync fn b(&self, c: Streaming<Server>) -> Result<()>; //\n}",
        "Server` cannot be the argument",
    ),
    ("#[service]\ntrait A {\nasync fn b(&self) -> Result<impl Stream<Item = u8>>; //\n}", "`Result<Streaming<Item>>`"),
    (
        "#[service]\ntrait A {\n#[rpc(typed_error)]\nasync fn b(&self) -> Result<(), std::io::Error>; //\n}",
        "cannot be the argument or the reply",
    ),
    (
        "#[service]\ntrait A {\n#[rpc(typed_error)]\nasync fn b(&self) -> Result<Streaming<u8>, u8>; //\n}",
        "has the method's error too",
    ),
    ("#[service]\ntrait A {\nasync fn b(&self,\n_: Context, //\n);\n}", "write `&Context`"),
    ("fn a() {\nlet _ = Server::builder().service(1_u8); //\n}", "`u8` is not a net/rpc service"),
];

/// The outputs of all builds of this profile, which are in `build/PACKAGE/HASH/out`, as this test is.
static OUTPUTS: LazyLock<Vec<PathBuf>> = LazyLock::new(|| {
    let test = env::current_exe().unwrap();
    let builds = entries(test.ancestors().nth(4).unwrap()).flat_map(|package| entries(&package));
    builds.map(|build| build.join("out")).collect()
});

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path())
}

/// The build of this crate that the test is linked with. Builds with other features or compilers may lie beside it.
static LIBRARY: LazyLock<PathBuf> = LazyLock::new(|| {
    let builds = Vec::from_iter(OUTPUTS.iter().flat_map(|folder| entries(folder)).filter(|path| {
        let name = path.file_name().unwrap().to_string_lossy();
        name.starts_with("libproconsul_rpc-") && name.ends_with(".rlib")
    }));
    builds.iter().find(|build| builds.len() == 1 || is_linked(build)).expect("cargo has built the library").clone()
});

/// Compares a type's ID in `library` with its ID in this test. Each build of a crate has other IDs.
fn is_linked(library: &Path) -> bool {
    let folder = tempfile::tempdir().unwrap();
    let program = r#"fn main() { print!("{:?}", std::any::TypeId::of::<Server>()) }"#;
    compile(program, library, &["--crate-name=probe"], folder.path());
    let ours = format!("{:?}", TypeId::of::<proconsul_rpc::Server>());
    Command::new(folder.path().join("probe")).output().is_ok_and(|output| output.stdout == ours.as_bytes())
}

/// Compiles a program into `folder`, and returns the compiler's messages. The program's first line is line 2.
fn compile(program: &str, library: &Path, flags: &[&str], folder: &Path) -> String {
    let mut rustc = Command::new(env::var_os("RUSTC").unwrap_or("rustc".into()));
    rustc.args(["-", "--edition=2024", "--error-format=short", "--color=never", "--out-dir"]).arg(folder).args(flags);
    rustc.args(OUTPUTS.iter().map(|folder| format!("-Ldependency={}", folder.display())));
    rustc.arg(format!("--extern=proconsul_rpc={}", library.display()));
    let mut child = rustc.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    write!(child.stdin.take().unwrap(), "use proconsul_rpc::*;\n{program}").unwrap();
    String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap()
}

/// Type-checks a program, and returns the compiler's errors.
fn errors(program: &str) -> Vec<String> {
    let folder = tempfile::tempdir().unwrap();
    compile(program, &LIBRARY, &["--crate-type=lib", "--emit=metadata"], folder.path())
        .lines()
        .filter(|line| line.contains("error") && !line.starts_with("error: aborting"))
        .map(String::from)
        .collect()
}

#[test]
fn every_error_points_at_the_mistake_and_the_first_explains_it() {
    for (program, text) in CASES {
        let place = format!("<anon>:{}:", program.lines().position(|line| line.ends_with("//")).unwrap() + 2);
        let errors = errors(program);
        assert!(errors.first().is_some_and(|first| first.contains(text)), "{program}\n{errors:#?}");
        assert!(
            errors.iter().filter(|error| error.starts_with("<anon>")).all(|error| error.starts_with(&place)),
            "{program}\n{errors:#?}"
        );
    }
}

#[test]
fn the_sender_of_produce_cannot_move_into_a_thread() {
    let program = "pub fn a() -> Streaming<u8> {\nStreaming::produce(async |rows| {\nstd::thread::spawn(move || rows.is_closed());\nOk(())\n})\n}";
    let errors = errors(program);
    assert!(matches!(&errors[..], [only] if only.contains("borrowed data escapes")), "{errors:#?}");
}

#[test]
fn the_names_of_arguments_do_not_clash_with_generated_code() {
    let program = "#[service]\npub trait A {\nasync fn r#type(&self, service: u8, context: u8, reply: u8, requests: u8, error: u8, c: &Context) -> Result<()>;\n\
        async fn mock(&self) -> Result<()>;\nasync fn with_options(&self) -> Result<()>;\n\
        #[cfg(false)]\nasync fn absent(&self) -> Result<()>;\n}";
    assert_eq!(errors(program), [""; 0]);
}

#[test]
fn a_users_type_is_not_hidden_and_allowed_lints_reach_the_generated_code() {
    let program = "#[deny(warnings)]\npub mod a {\nuse super::*;\npub type Implementation = u8;\n#[service]\npub trait A {\n\
        #[allow(non_snake_case)]\nasync fn getOne(&self, theKey: Implementation) -> Implementation;\n}\n\
        #[service]\n#[allow(non_snake_case)]\npub trait B {\nasync fn getTwo(&self, theKey: u8);\n}\n}";
    assert_eq!(errors(program), [""; 0]);
}

#[test]
fn a_context_by_value_gets_one_error_that_names_the_fix_and_a_users_own_context_gets_none() {
    let service = "#[service]\npub trait A {\nasync fn b(&self, c: Context, d: u8) -> u8;\n}\n\
        impl A for () {\nasync fn b(&self, _: Context, d: u8) -> u8 { d }\n}";
    let errors_of_ours = errors(service);
    assert!(matches!(&errors_of_ours[..], [only] if only.contains("write `&Context`")), "{errors_of_ours:#?}");
    assert_eq!(errors(&format!("type Context = String;\n{service}")), [""; 0]);
}
