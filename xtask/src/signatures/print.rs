//! Gives each type one spelling: imports and aliases are resolved, generic parameters are numbered, and bounds are sorted.
use std::collections::{BTreeSet, HashMap};

use quote::ToTokens;
use syn::{
    FnArg, GenericArgument, GenericParam, Generics, Item, Lifetime, Path, PathArguments, ReturnType, Signature, Type,
    TypeParamBound, TypePath, WherePredicate,
};

use super::{
    facts::Purpose,
    index::{Access, Index, Namespace, split},
};

/// Types that need no import.
const PRELUDE: [&str; 5] =
    ["std::boxed::Box", "std::option::Option", "std::result::Result", "std::string::String", "std::vec::Vec"];

/// The place at which a type is written.
#[derive(Clone)]
pub(super) struct Scope<'a> {
    index: &'a Index,
    /// Released path of each definition. Any other type of the workspace is spelt by its name alone.
    released: &'a HashMap<String, String>,
    module: String,
    purpose: Purpose,
    /// Spelling of each generic parameter, and of `Self`.
    parameters: HashMap<String, String>,
    /// Bounds of the generic parameters, one by one.
    pub(super) bounds: BTreeSet<String>,
}

/// Joins the parts with commas.
pub(super) fn list(parts: impl IntoIterator<Item = String>) -> String {
    parts.into_iter().collect::<Vec<_>>().join(", ")
}

/// Returns `<A, B>`, or nothing.
fn angled(parts: impl IntoIterator<Item = String>) -> String {
    let inside = list(parts.into_iter().filter(|part| !part.is_empty()));
    if inside.is_empty() { inside } else { format!("<{inside}>") }
}

/// Returns a path without its generic arguments.
pub(super) fn bare(path: &Path) -> String {
    path.segments.iter().map(|segment| segment.ident.to_string()).collect::<Vec<_>>().join("::")
}

fn text(tokens: &impl ToTokens) -> String {
    tokens.to_token_stream().to_string()
}

impl<'a> Scope<'a> {
    pub(super) fn new(index: &'a Index, released: &'a HashMap<String, String>, module: &str, purpose: Purpose) -> Self {
        Self {
            index,
            released,
            module: module.to_owned(),
            purpose,
            parameters: HashMap::new(),
            bounds: BTreeSet::new(),
        }
    }

    /// True if a field, variant or method with this access is described.
    pub(super) fn includes(&self, access: Access) -> bool {
        access >= if self.purpose == Purpose::Compare { Access::Hidden } else { Access::Public }
    }

    pub(super) fn set_self(&mut self, spelling: String) {
        self.parameters.insert("Self".to_owned(), spelling);
    }

    /// Numbers these parameters after `letter`, adds their bounds, and returns the list of those that are no lifetimes.
    pub(super) fn declare(&mut self, generics: &Generics, letter: char) -> String {
        for (number, parameter) in generics.lifetimes().enumerate() {
            self.parameters.insert(parameter.lifetime.to_string(), format!("'{}{number}", letter.to_ascii_lowercase()));
        }
        let mut declared = Vec::new();
        for name in generics.type_params().map(|it| &it.ident).chain(generics.const_params().map(|it| &it.ident)) {
            let spelling = format!("{letter}{}", declared.len());
            self.parameters.insert(name.to_string(), spelling.clone());
            declared.push(spelling);
        }
        let mut bounded: Vec<_> =
            generics.type_params().map(|it| (self.parameters[&it.ident.to_string()].clone(), &it.bounds)).collect();
        for predicate in generics.where_clause.iter().flat_map(|clause| &clause.predicates) {
            if let WherePredicate::Type(it) = predicate {
                bounded.push((self.ty(&it.bounded_ty), &it.bounds));
            }
        }
        for (ty, bounds) in bounded {
            for bound in bounds {
                self.bounds.insert(format!("{ty}: {}", self.bound(bound)));
            }
        }
        angled(declared)
    }

    /// Spells a function without the names of its parameters, and adds its bounds.
    pub(super) fn function(&mut self, name: &str, signature: &Signature) -> String {
        let generics = self.declare(&signature.generics, 'F');
        let inputs = list(signature.inputs.iter().map(|input| match input {
            FnArg::Receiver(it) => {
                let mut scope = self.clone();
                scope.set_self("self".to_owned());
                scope.ty(&it.ty)
            }
            FnArg::Typed(it) => self.ty(&it.ty),
        }));
        let keyword = if signature.asyncness.is_some() { "async fn" } else { "fn" };
        format!("{keyword} {name}{generics}({inputs}){}", self.output(&signature.output))
    }

    pub(super) fn ty(&self, ty: &Type) -> String {
        match ty {
            Type::Array(it) => format!("[{}; {}]", self.ty(&it.elem), self.length(&it.len)),
            Type::BareFn(it) => {
                format!("fn({}){}", list(it.inputs.iter().map(|input| self.ty(&input.ty))), self.output(&it.output))
            }
            Type::ImplTrait(it) => format!("impl {}", self.sum(&it.bounds)),
            Type::Paren(it) => self.ty(&it.elem),
            Type::Path(TypePath { qself: None, path }) => self.path(path),
            Type::Path(TypePath { qself: Some(owner), path }) => {
                format!("{}::{}", self.ty(&owner.ty), split(&bare(path)).1)
            }
            Type::Reference(it) => {
                let lifetime = it.lifetime.as_ref().map(|it| self.lifetime(it) + " ").unwrap_or_default();
                format!("&{}{}{}", lifetime.trim_start(), it.mutability.map_or("", |_| "mut "), self.ty(&it.elem))
            }
            Type::Slice(it) => format!("[{}]", self.ty(&it.elem)),
            Type::TraitObject(it) => format!("dyn {}", self.sum(&it.bounds)),
            Type::Tuple(it) => format!("({})", list(it.elems.iter().map(|ty| self.ty(ty)))),
            other => text(other),
        }
    }

    /// Returns `A + B`.
    pub(super) fn sum<'b>(&self, bounds: impl IntoIterator<Item = &'b TypeParamBound>) -> String {
        let mut bounds: Vec<_> =
            bounds.into_iter().map(|bound| self.bound(bound)).filter(|bound| !bound.is_empty()).collect();
        bounds.sort();
        bounds.join(" + ")
    }

    /// Spells a trait. A trait of another workspace has only its name, so that `derive(Debug)` equals `impl fmt::Debug`.
    pub(super) fn trait_name(&self, path: &Path) -> String {
        let definition = self.definition(path);
        let unreleased = if self.purpose == Purpose::Mentions { &definition } else { split(&definition).1 };
        self.released.get(&definition).map_or(unreleased, String::as_str).to_owned() + &self.arguments(path)
    }

    fn definition(&self, path: &Path) -> String {
        self.index
            .resolve(&self.module, &bare(path), Namespace::Type)
            .unwrap_or_else(|| split(&bare(path)).1.to_owned())
    }

    fn path(&self, path: &Path) -> String {
        let written = bare(path);
        let (first, rest) = written.split_at(written.find("::").unwrap_or(written.len()));
        if let Some(parameter) = self.parameters.get(first) {
            return format!("{parameter}{rest}{}", self.arguments(path));
        }
        let definition = self.definition(path);
        if let Some(Item::Type(alias)) = self.index.item(&definition, Namespace::Type) {
            return self.inside_alias(split(&definition).0, &alias.generics, path).ty(&alias.ty);
        }
        let name = match self.released.get(&definition) {
            Some(released) => released,
            None if self.purpose == Purpose::Mentions => &definition,
            None if self.index.is_in_workspace(&definition) || PRELUDE.contains(&&*definition) => split(&definition).1,
            None => &definition,
        };
        format!("{name}{}", self.arguments(path))
    }

    /// Returns the scope of an alias in `module`, with the arguments of `path` for its parameters.
    fn inside_alias(&self, module: &str, generics: &Generics, path: &Path) -> Self {
        let mut inside = Self::new(self.index, self.released, module, self.purpose);
        let given = match path.segments.last().map(|segment| &segment.arguments) {
            Some(PathArguments::AngleBracketed(it)) => Some(&it.args),
            _ => None,
        };
        let mut given = given.into_iter().flatten().peekable();
        for parameter in &generics.params {
            let (name, argument, default) = match parameter {
                GenericParam::Lifetime(it) => {
                    (it.lifetime.to_string(), given.next_if(|it| matches!(it, GenericArgument::Lifetime(_))), None)
                }
                GenericParam::Type(it) => (it.ident.to_string(), given.next(), it.default.as_ref()),
                GenericParam::Const(it) => (it.ident.to_string(), given.next(), None),
            };
            let spelling = argument.map(|it| self.argument(it)).or_else(|| default.map(|it| inside.ty(it)));
            inside.parameters.insert(name, spelling.unwrap_or_default());
        }
        inside
    }

    pub(super) fn arguments(&self, path: &Path) -> String {
        match path.segments.last().map(|segment| &segment.arguments) {
            Some(PathArguments::AngleBracketed(it)) => angled(it.args.iter().map(|argument| self.argument(argument))),
            Some(PathArguments::Parenthesized(it)) => {
                format!("({}){}", list(it.inputs.iter().map(|ty| self.ty(ty))), self.output(&it.output))
            }
            _ => String::new(),
        }
    }

    fn argument(&self, argument: &GenericArgument) -> String {
        match argument {
            GenericArgument::Lifetime(it) => self.lifetime(it),
            GenericArgument::Type(it) => self.ty(it),
            GenericArgument::AssocType(it) => format!("{} = {}", it.ident, self.ty(&it.ty)),
            GenericArgument::Constraint(it) => format!("{}: {}", it.ident, self.sum(&it.bounds)),
            other => text(other),
        }
    }

    fn bound(&self, bound: &TypeParamBound) -> String {
        match bound {
            TypeParamBound::Trait(it) => text(&it.modifier) + &self.trait_name(&it.path),
            TypeParamBound::Lifetime(it) => self.lifetime(it),
            TypeParamBound::PreciseCapture(it) => {
                format!("use<{}>", list(it.params.iter().map(|it| self.parameter(text(it)))))
            }
            other => text(other),
        }
    }

    /// Spells the length of an array; for a constant, by its value.
    fn length(&self, length: &syn::Expr) -> String {
        let definition = self.index.resolve(&self.module, &text(length).replace(' ', ""), Namespace::Value);
        match definition.and_then(|definition| self.index.item(&definition, Namespace::Value)) {
            Some(Item::Const(constant)) => text(&constant.expr),
            _ => self.parameter(text(length)),
        }
    }

    /// Spells a lifetime; nothing for `'_`.
    fn lifetime(&self, lifetime: &Lifetime) -> String {
        if lifetime.ident == "_" { String::new() } else { self.parameter(lifetime.to_string()) }
    }

    fn parameter(&self, name: String) -> String {
        self.parameters.get(&name).cloned().unwrap_or(name)
    }

    fn output(&self, output: &ReturnType) -> String {
        match output {
            ReturnType::Default => String::new(),
            ReturnType::Type(_, ty) => format!(" -> {}", self.ty(ty)),
        }
    }
}
