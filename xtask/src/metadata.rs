//! The workspace's packages, from `cargo metadata`.
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::{interop::servers::workspace_root, run::command};

/// A package of the workspace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Package {
    pub(crate) name: String,
    pub(crate) version: String,
    /// The folder of its manifest.
    pub(crate) dir: PathBuf,
    /// Names of its dependencies, without dev-dependencies.
    pub(crate) depends_on: Vec<String>,
    /// Names of its dev-dependencies.
    pub(crate) tests_depend_on: Vec<String>,
    pub(crate) targets: Vec<Target>,
    /// The key `api` of `[package.metadata]`: `supported` or `internal`.
    pub(crate) api: String,
    /// False if the manifest says `publish = false`.
    pub(crate) is_publishable: bool,
    pub(crate) keywords: Vec<String>,
    pub(crate) categories: Vec<String>,
    /// Names of its features, without `default`.
    pub(crate) features: Vec<String>,
}

impl Package {
    /// Returns the folder of its manifest, relative to the workspace's folder.
    pub(crate) fn folder(&self) -> &Path {
        self.dir.strip_prefix(workspace_root()).unwrap_or(&self.dir)
    }

    /// True if programs outside the workspace are meant to depend on it.
    pub(crate) fn is_supported(&self) -> bool {
        self.api == "supported"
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

/// True if the text of a manifest marks its package as internal. Up to 0.1.3, no manifest did.
pub(crate) fn says_internal(manifest: &str) -> bool {
    manifest.lines().any(|line| line.starts_with("api = \"internal\""))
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
    json["packages"].as_array().context("packages")?.iter().map(read_package).collect()
}

fn read_package(json: &Value) -> Result<Package> {
    let text = |field: &str| json[field].as_str().with_context(|| field.to_owned());
    let manifest = Path::new(text("manifest_path")?);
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
        dir: manifest.parent().context("a manifest is in a folder")?.to_owned(),
        depends_on: names(false),
        tests_depend_on: names(true),
        targets: json["targets"].as_array().context("targets")?.iter().map(read_target).collect::<Result<_>>()?,
        api: json["metadata"]["api"].as_str().unwrap_or_default().to_owned(),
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
            "packages": [{"name": "a", "version": "1.0.0", "manifest_path": "x/a/Cargo.toml", "targets": [], "dependencies": [
                {"name": "b", "kind": null}, {"name": "c", "kind": "dev"}, {"name": "d", "kind": "build"},
            ]}],
        }))
        .expect("what cargo prints");
        let [a] = packages.as_slice() else { panic!("{packages:?}") };
        assert_eq!(
            (a.dir.as_path(), a.depends_on.as_slice()),
            (Path::new("x/a"), &["b".to_owned(), "d".to_owned()][..])
        );
    }
}
