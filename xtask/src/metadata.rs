//! The workspace's packages, from `cargo metadata`.
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::run::command;

/// The package of the binary. It is internal, but its page in rustdoc leads `cargo doc --open` to `proconsul-rpc`.
pub(crate) const BINARY: &str = "proconsul";

/// A package of the workspace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Package {
    pub(crate) name: String,
    pub(crate) version: String,
    /// The folder of its manifest.
    pub(crate) dir: PathBuf,
    /// The same folder, relative to the workspace's folder.
    pub(crate) folder: PathBuf,
    /// Names of its dependencies, without dev-dependencies.
    pub(crate) depends_on: Vec<String>,
    /// Names of its dev-dependencies.
    pub(crate) tests_depend_on: Vec<String>,
    pub(crate) targets: Vec<Target>,
    /// False if the manifest says `publish = false`.
    pub(crate) is_publishable: bool,
    pub(crate) keywords: Vec<String>,
    pub(crate) categories: Vec<String>,
    /// Names of its features, without `default`.
    pub(crate) features: Vec<String>,
}

impl Package {
    /// True if programs outside the workspace are meant to depend on it: `crates/NAME` but for the binary, `proto` and `proto-public`.
    pub(crate) fn is_supported(&self) -> bool {
        let is_proto = matches!(self.folder.to_str(), Some("proto" | "proto-public"));
        is_proto || self.folder.parent() == Some(Path::new("crates")) && self.name != BINARY
    }
}

/// A library, binary, example, test or bench of a package.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) name: String,
    /// Cargo's word for it, such as `lib` or `test`.
    pub(crate) kind: String,
    /// Its root source file.
    pub(crate) root: PathBuf,
    /// `cargo test` runs its tests.
    pub(crate) test: bool,
    /// `cargo test` runs the examples in its documentation.
    pub(crate) doctest: bool,
    /// `cargo doc` documents it.
    pub(crate) doc: bool,
}

/// The packages of the workspace, as `cargo metadata` lists them.
pub(crate) fn members() -> Result<Vec<Package>> {
    parse(&load(&["--no-deps"])?)
}

/// The folder that cargo builds in.
pub(crate) fn target_directory() -> Result<PathBuf> {
    load(&["--no-deps"])?["target_directory"].as_str().map(PathBuf::from).context("target_directory")
}

/// The folder with the source of a dependency. Cargo fetches the dependencies that it does not have yet.
pub(crate) fn dependency_directory(name: &str) -> Result<PathBuf> {
    let found = parse(&load(&[])?)?.into_iter().find(|package| package.name == name);
    Ok(found.with_context(|| format!("{name} is not a dependency of the workspace"))?.dir)
}

fn load(flags: &[&str]) -> Result<Value> {
    let out = command("cargo", &["metadata", "--format-version", "1", "--locked"])
        .args(flags)
        .output()
        .context("running cargo metadata")?;
    ensure!(out.status.success(), "cargo metadata: {}", String::from_utf8_lossy(&out.stderr).trim());
    serde_json::from_slice(&out.stdout).context("reading cargo metadata")
}

fn parse(json: &Value) -> Result<Vec<Package>> {
    let root = Path::new(json["workspace_root"].as_str().context("workspace_root")?);
    json["packages"].as_array().context("packages")?.iter().map(|package| read_package(package, root)).collect()
}

fn read_package(json: &Value, root: &Path) -> Result<Package> {
    let text = |field: &str| json[field].as_str().with_context(|| field.to_owned());
    let dir = Path::new(text("manifest_path")?).parent().context("a manifest is in a folder")?;
    let dependencies = json["dependencies"].as_array().context("dependencies")?;
    let names = |is_dev: bool| {
        let of_kind = dependencies.iter().filter(|dependency| (dependency["kind"] == "dev") == is_dev);
        of_kind.filter_map(|dependency| dependency["name"].as_str().map(str::to_owned)).collect()
    };
    let texts = |field: &str| serde_json::from_value(json[field].clone()).unwrap_or_default();
    let features = json["features"].as_object().into_iter().flat_map(|features| features.keys());
    Ok(Package {
        name: text("name")?.to_owned(),
        version: text("version")?.to_owned(),
        dir: dir.to_owned(),
        folder: dir.strip_prefix(root).unwrap_or(dir).to_owned(),
        depends_on: names(false),
        tests_depend_on: names(true),
        targets: json["targets"].as_array().context("targets")?.iter().map(read_target).collect::<Result<_>>()?,
        is_publishable: json["publish"].is_null(),
        keywords: texts("keywords"),
        categories: texts("categories"),
        features: features.filter(|name| *name != "default").cloned().collect(),
    })
}

fn read_target(json: &Value) -> Result<Target> {
    Ok(Target {
        name: json["name"].as_str().context("name")?.to_owned(),
        kind: json["kind"][0].as_str().context("kind")?.to_owned(),
        root: json["src_path"].as_str().context("src_path")?.into(),
        test: json["test"].as_bool().context("test")?,
        doctest: json["doctest"].as_bool().context("doctest")?,
        doc: json["doc"].as_bool().context("doc")?,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_only_tests_need_is_no_dependency() {
        let packages = parse(&json!({
            "workspace_root": "x",
            "packages": [{"name": "a", "version": "1.0.0", "manifest_path": "x/a/Cargo.toml", "targets": [], "dependencies": [
                {"name": "b", "kind": null}, {"name": "c", "kind": "dev"}, {"name": "d", "kind": "build"},
            ]}],
        }))
        .expect("what cargo prints");
        let [a] = packages.as_slice() else { panic!("{packages:?}") };
        assert_eq!(
            (a.folder.as_path(), a.depends_on.as_slice()),
            (Path::new("a"), &["b".to_owned(), "d".to_owned()][..])
        );
    }

    #[test]
    fn the_folder_says_whether_a_crate_is_supported() {
        let is_supported = |name: &str, folder: &str| {
            Package { name: name.into(), folder: folder.into(), ..Package::default() }.is_supported()
        };
        assert!(["crates/mux", "proto", "proto-public"].iter().all(|folder| is_supported("a", folder)));
        assert!(
            !["crates/internal/rpc/flow", "tests", "tests/tonic", "xtask"]
                .iter()
                .any(|folder| is_supported("a", folder))
        );
        assert!(!is_supported(BINARY, "crates/proconsul"));
    }
}
