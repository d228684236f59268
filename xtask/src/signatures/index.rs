//! The modules of all libraries, and the resolution of a name to the path at which its item is defined.
use std::collections::{BTreeSet, HashMap, HashSet};

use proc_macro2::{TokenStream, TokenTree};
use syn::{Attribute, Item, ItemImpl, UseTree, Visibility};

/// A module and a function may have the same name, so a lookup says which it wants.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Namespace {
    Type,
    Value,
}

#[derive(Default)]
pub(super) struct Index {
    modules: HashMap<String, Module>,
    /// Items by the path of their definition.
    items: HashMap<(String, Namespace), Item>,
    /// Each `impl` block, with its module.
    pub(super) impls: Vec<(String, ItemImpl)>,
    /// The libraries that are not internal.
    pub(super) supported: BTreeSet<String>,
}

#[derive(Default)]
struct Module {
    names: HashMap<String, Vec<(Access, Binding)>>,
    globs: Vec<(Access, String)>,
    /// Capitalized words in macro calls. A name that nothing else explains is taken for a type that the macro defines.
    macro_words: HashSet<String>,
}

enum Binding {
    Defined(Namespace),
    Imported(String),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Access {
    Private,
    /// Public, and `#[doc(hidden)]`: a program compiles, but has no promise.
    Hidden,
    Public,
}

impl Access {
    pub(super) fn of(visibility: &Visibility, attributes: &[Attribute]) -> Self {
        match visibility {
            _ if has_attribute(attributes, "cfg", "test") => Self::Private,
            Visibility::Public(_) => Self::of_exported(attributes),
            _ => Self::Private,
        }
    }

    /// The access to a `pub` item, or to a variant of a public enum.
    pub(super) fn of_exported(attributes: &[Attribute]) -> Self {
        if has_attribute(attributes, "doc", "hidden") { Self::Hidden } else { Self::Public }
    }
}

/// True if there is a `#[name(argument)]`.
pub(super) fn has_attribute(attributes: &[Attribute], name: &str, argument: &str) -> bool {
    let mut named = attributes.iter().filter(|attribute| attribute.path().is_ident(name));
    named.any(|attribute| matches!(&attribute.meta, syn::Meta::List(list) if list.tokens.to_string() == argument))
}

/// Splits a path into its module and its last name.
pub(super) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once("::").unwrap_or(("", path))
}

impl Index {
    pub(super) fn add_module(&mut self, path: &str, items: Vec<Item>) {
        let module = self.modules.entry(path.to_owned()).or_default();
        for item in items {
            let (name, access, namespace) = match &item {
                Item::Mod(it) => (&it.ident, Access::of(&it.vis, &it.attrs), Namespace::Type),
                Item::Struct(it) => (&it.ident, Access::of(&it.vis, &it.attrs), Namespace::Type),
                Item::Enum(it) => (&it.ident, Access::of(&it.vis, &it.attrs), Namespace::Type),
                Item::Trait(it) => (&it.ident, Access::of(&it.vis, &it.attrs), Namespace::Type),
                Item::Type(it) => (&it.ident, Access::of(&it.vis, &it.attrs), Namespace::Type),
                Item::Fn(it) => (&it.sig.ident, Access::of(&it.vis, &it.attrs), Namespace::Value),
                Item::Const(it) => (&it.ident, Access::of(&it.vis, &it.attrs), Namespace::Value),
                Item::Static(it) => (&it.ident, Access::of(&it.vis, &it.attrs), Namespace::Value),
                _ => {
                    match item {
                        Item::Use(it) => module.import(Access::of(&it.vis, &it.attrs), "", &it.tree),
                        Item::Macro(it) => module.scan_macro(it.mac.tokens),
                        Item::Impl(it) if !has_attribute(&it.attrs, "cfg", "test") => {
                            self.impls.push((path.to_owned(), it))
                        }
                        _ => {}
                    }
                    continue;
                }
            };
            module.names.entry(name.to_string()).or_default().push((access, Binding::Defined(namespace)));
            self.items.entry((format!("{path}::{name}"), namespace)).or_insert(item);
        }
    }

    /// Returns the item that is defined at a path; `None` if a macro or another workspace defines it.
    pub(super) fn item(&self, definition: &str, namespace: Namespace) -> Option<&Item> {
        self.items.get(&(definition.to_owned(), namespace))
    }

    pub(super) fn is_in_workspace(&self, path: &str) -> bool {
        path.split("::").next().is_some_and(|library| self.modules.contains_key(library))
    }

    /// Resolves a path as it is written in `module`. A path into another workspace stays as it is imported.
    pub(super) fn resolve(&self, module: &str, path: &str, namespace: Namespace) -> Option<String> {
        self.search(module, path, namespace, Access::Private)
    }

    /// Resolves a path as a dependent program writes it.
    pub(super) fn resolve_public(&self, path: &str, namespace: Namespace) -> Option<String> {
        self.search("", path, namespace, Access::Hidden).filter(|_| self.is_in_workspace(path))
    }

    fn search(&self, module: &str, path: &str, namespace: Namespace, access: Access) -> Option<String> {
        let search =
            |guesses| Search { index: self, guesses, active: Vec::new() }.path(module, path, namespace, access);
        search(false).or_else(|| search(true))
    }

    /// Returns every documented path of every item of a supported library, except modules.
    pub(super) fn public_paths(&self) -> BTreeSet<String> {
        let mut paths = BTreeSet::new();
        for library in &self.supported {
            self.collect_paths(library, library, &[], &mut paths);
        }
        paths
    }

    fn collect_paths(&self, public: &str, definition: &str, parents: &[&str], paths: &mut BTreeSet<String>) {
        let Some(module) = self.modules.get(definition).filter(|_| !parents.contains(&definition)) else { return };
        let parents = [parents, &[definition]].concat();
        for (name, namespace) in
            module.names.keys().flat_map(|name| [(name, Namespace::Type), (name, Namespace::Value)])
        {
            let Some(target) = self.search(definition, &format!("self::{name}"), namespace, Access::Public) else {
                continue;
            };
            let path = format!("{public}::{name}");
            if namespace == Namespace::Type && self.modules.contains_key(&target) {
                self.collect_paths(&path, &target, &parents, paths);
            } else if !self.is_hidden(&target) {
                paths.insert(path);
            }
        }
        for (_, glob) in module.globs.iter().filter(|(access, _)| *access == Access::Public) {
            self.collect_paths(
                public,
                &self.resolve(definition, glob, Namespace::Type).unwrap_or_default(),
                &parents,
                paths,
            );
        }
    }

    fn is_hidden(&self, definition: &str) -> bool {
        let (module, name) = split(definition);
        let bindings = self.modules.get(module).and_then(|module| module.names.get(name));
        bindings.into_iter().flatten().any(|(access, _)| *access == Access::Hidden)
    }
}

impl Module {
    fn import(&mut self, access: Access, prefix: &str, tree: &UseTree) {
        let (original, renamed) = match tree {
            UseTree::Path(it) => return self.import(access, &format!("{prefix}{}::", it.ident), &it.tree),
            UseTree::Group(it) => return it.items.iter().for_each(|tree| self.import(access, prefix, tree)),
            UseTree::Glob(_) => return self.globs.push((access, prefix.trim_end_matches("::").to_owned())),
            UseTree::Name(it) => (&it.ident, None),
            UseTree::Rename(it) => (&it.ident, Some(it.rename.to_string())),
        };
        let path = format!("{prefix}{original}").trim_end_matches("::self").to_owned();
        let name = renamed.unwrap_or_else(|| split(&path).1.to_owned());
        self.names.entry(name).or_default().push((access, Binding::Imported(path)));
    }

    fn scan_macro(&mut self, tokens: TokenStream) {
        let mut before = [String::new(), String::new()];
        for token in tokens {
            let mut word = String::new();
            match token {
                TokenTree::Group(group) => self.scan_macro(group.stream()),
                TokenTree::Ident(ident) => word = ident.to_string(),
                _ => {}
            }
            if word.starts_with(char::is_uppercase) {
                if before == ["pub", "struct"] || before == ["pub", "enum"] {
                    self.names
                        .entry(word.clone())
                        .or_default()
                        .push((Access::Public, Binding::Defined(Namespace::Type)));
                }
                self.macro_words.insert(word.clone());
            }
            before = [std::mem::take(&mut before[1]), word];
        }
    }
}

/// One resolution.
struct Search<'i> {
    index: &'i Index,
    /// True if [`Module::macro_words`] count.
    guesses: bool,
    /// Lookups in progress. Globs may form a cycle, and `use a::a` names itself.
    active: Vec<(String, Namespace)>,
}

impl Search<'_> {
    fn path(&mut self, module: &str, path: &str, namespace: Namespace, access: Access) -> Option<String> {
        match split(path) {
            ("", "crate") => module.split("::").next().map(str::to_owned),
            ("", "self") => Some(module.to_owned()),
            ("", "super") => Some(split(module).0.to_owned()),
            ("", name) => {
                let may_be_crate = namespace == Namespace::Type && name.starts_with(char::is_lowercase);
                self.member(module, name, namespace, access).or_else(|| may_be_crate.then(|| name.to_owned()))
            }
            (parent, name) => {
                let parent = self.path(module, parent, Namespace::Type, access)?;
                match name {
                    "super" => Some(split(&parent).0.to_owned()),
                    _ if self.index.is_in_workspace(&parent) => self.member(&parent, name, namespace, access),
                    _ => Some(format!("{parent}::{name}")),
                }
            }
        }
    }

    fn member(&mut self, path: &str, name: &str, namespace: Namespace, access: Access) -> Option<String> {
        let module = self.index.modules.get(path)?;
        let own = format!("{path}::{name}");
        let lookup = (own.clone(), namespace);
        if self.active.contains(&lookup) {
            return None;
        }
        self.active.push(lookup);
        let mut bindings = module.names.get(name).into_iter().flatten().filter(|(given, _)| *given >= access);
        let mut found = bindings.find_map(|(_, binding)| match binding {
            Binding::Defined(its) => (*its == namespace).then(|| own.clone()),
            Binding::Imported(import) => self.path(path, import, namespace, Access::Private),
        });
        for (_, glob) in module.globs.iter().filter(|(given, _)| *given >= access) {
            found = found.or_else(|| {
                let from = self.path(path, glob, Namespace::Type, Access::Private)?;
                // Only the descendants of a module see its private names.
                let is_ancestor = path.starts_with(&format!("{from}::"));
                self.member(&from, name, namespace, if is_ancestor { access } else { access.max(Access::Hidden) })
            });
        }
        self.active.pop();
        let may_guess = self.guesses && namespace == Namespace::Type && !module.names.contains_key(name);
        found.or_else(|| (may_guess && module.macro_words.contains(name)).then_some(own))
    }
}
