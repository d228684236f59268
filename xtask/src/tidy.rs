//! `cargo xtask tidy`: checks rules about the workspace that no compiler or lint checks. Each complaint names the fault and its
//! remedy.
mod budgets; // the packages that a crate costs a program
mod code_map; // the map in crates/README.md, compared with the crates
mod cores; // protocol crates without a runtime
mod examples; // examples of builder methods, and Rust blocks in the manual
mod features; // features of dependencies, with and without tests
mod files; // the files of the checkout
mod ignored_tests; // the reasons for which a test may be ignored
mod layers; // dependencies between crates, by layer and family
mod manifests; // what rustdoc shows, and what a registry needs
mod paths; // absolute paths of one machine
mod router_modules; // the direction of imports within the router
mod source; // the lengths of source files
mod test_targets; // binaries of integration tests, and tests that are never built

use anyhow::{Result, bail, ensure};

use crate::metadata::{self, Package};

/// Help text of `cargo xtask tidy`.
const USAGE: &str = "\
cargo xtask tidy

Checks the layers and families of the crates, their rows in crates/README.md and their budgets of packages,
that the router's modules import in one direction, that cores need no tokio, that tests turn on no further
features of dependencies, the lengths of source files, that CI builds and runs every test, that a crate has one
binary of integration tests, and that no file has a path of one machine.
It also checks that rustdoc shows only the supported crates, and that
builder methods have examples and the manual's Rust is compiled. Clippy checks the other rules: see `cargo xtask ci --help`.";

/// Violations of a rule, one line each.
type Complaints = Vec<String>;

/// A rule: its name and the function that checks it.
struct Rule {
    name: &'static str,
    check: fn(&Checkout) -> Result<Complaints>,
}

const RULES: &[Rule] = &[
    Rule { name: "layers and families", check: layers::check },
    Rule { name: "modules of the router", check: router_modules::check },
    Rule { name: "budgets of packages", check: budgets::check },
    Rule { name: "code map", check: code_map::check },
    Rule { name: "cores without tokio", check: cores::check },
    Rule { name: "features", check: features::check },
    Rule { name: "manifests", check: manifests::check },
    Rule { name: "examples", check: examples::check },
    Rule { name: "source files", check: source::check },
    Rule { name: "ignored tests", check: ignored_tests::check },
    Rule { name: "test targets", check: test_targets::check },
    Rule { name: "paths", check: paths::check },
];

/// The packages and files that the rules check.
struct Checkout {
    members: Vec<Package>,
    map: Vec<code_map::Row>,
    /// Every file, relative to the workspace's folder, with slashes.
    files: Vec<String>,
}

impl Checkout {
    fn load() -> Result<Self> {
        Ok(Self { members: metadata::members()?, map: code_map::read()?, files: files::list()? })
    }
}

/// Runs the command with the arguments that follow `cargo xtask tidy`.
///
/// # Errors
/// A violated rule, or a check that cannot run.
pub(crate) fn run(args: &[String]) -> Result<()> {
    match args.first().map(String::as_str) {
        None => {}
        Some("-h" | "--help") => {
            println!("{USAGE}");
            return Ok(());
        }
        Some(other) => bail!("{other}: no such argument\n\n{USAGE}"),
    }
    let checkout = Checkout::load()?;
    let mut complaints = Vec::new();
    for rule in RULES {
        let found = (rule.check)(&checkout)?;
        println!(
            "{}: {}",
            rule.name,
            if found.is_empty() { "ok".to_owned() } else { format!("{} complaints", found.len()) }
        );
        complaints.extend(found.iter().map(|complaint| format!("  {}: {complaint}", rule.name)));
    }
    ensure!(complaints.is_empty(), "not tidy:\n{}", complaints.join("\n"));
    Ok(())
}
