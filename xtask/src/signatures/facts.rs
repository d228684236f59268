//! What the item at a public path promises to a program.
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt,
};

use syn::{
    Attribute, Generics, ImplItem, Item, ItemImpl, ItemTrait, Meta, Path, Signature, Token, TraitItem, Type,
    punctuated::Punctuated,
};

use super::{
    index::{Access, Index, Namespace, split},
    print::{Scope, bare, list},
};

/// Facts by public path.
pub(super) type Api = BTreeMap<String, BTreeSet<Fact>>;

/// The use of a description.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The record of a release, which leaves out hidden fields and methods.
    Record,
    /// The comparison with a record. It includes hidden members, as a member may have been hidden since its release.
    Compare,
    /// The search for other crates. Every type and trait is spelt with its crate.
    Mentions,
}

/// One line of a record, such as `fn get<F0>(&self, F0) -> u8 | F0: Send`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Fact {
    /// What a program may use. It must stay as it is.
    offer: String,
    /// What the program must supply: bounds, or the required items of a trait. They may become fewer.
    demands: BTreeSet<String>,
}

impl Fact {
    fn plain(offer: String) -> Self {
        Self { offer, demands: BTreeSet::new() }
    }

    fn bounded(offer: String, scope: &Scope<'_>) -> Self {
        Self { offer, demands: scope.bounds.clone() }
    }

    pub(super) fn parse(line: &str) -> Self {
        let mut parts = line.split(" | ").map(str::to_owned);
        Self { offer: parts.next().unwrap_or_default(), demands: parts.collect() }
    }

    /// True if a program that relies on `released` compiles with this fact. `?Sized` is the one bound that lifts a demand.
    pub(super) fn implies(&self, released: &Self) -> bool {
        let lifts = |bound: &String| bound.ends_with("?Sized");
        self.offer == released.offer
            && self.demands.difference(&released.demands).all(lifts)
            && !released.demands.difference(&self.demands).any(lifts)
    }
}

impl fmt::Display for Fact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.offer)?;
        self.demands.iter().try_for_each(|demand| write!(f, " | {demand}"))
    }
}

/// Describes the items at these paths. A type with several paths is described at the shortest, and the others refer to it.
pub(super) fn describe(index: &Index, paths: BTreeSet<String>, purpose: Purpose) -> Api {
    let mut paths = Vec::from_iter(paths);
    paths.sort_by_key(|path| path.matches("::").count());
    let types = paths
        .iter()
        .filter_map(|path| Some((path, follow_renames(index, index.resolve_public(path, Namespace::Type)?))));
    let types: Vec<_> = types.collect();
    let mut released = HashMap::new();
    for (path, definition) in types.iter().filter(|(_, definition)| index.is_in_workspace(definition)) {
        released.entry(definition.clone()).or_insert_with(|| (*path).clone());
    }
    let scope = |module: &str| Scope::new(index, &released, module, purpose);
    let mut api = Api::new();
    let mut add = |path: &str, facts: Vec<Fact>| api.entry(path.to_owned()).or_default().extend(facts);
    for (path, definition) in &types {
        match released.get(definition).unwrap_or(definition) {
            first if first == *path => {
                add(path, of_type(scope(split(definition).0), path, index.item(definition, Namespace::Type)))
            }
            first => add(path, vec![Fact::plain(format!("use {first}"))]),
        }
    }
    for path in &paths {
        let Some(definition) = index.resolve_public(path, Namespace::Value) else { continue };
        let scope = scope(split(&definition).0);
        match index.item(&definition, Namespace::Value) {
            Some(Item::Fn(it)) => add(path, of_function(scope, "", split(path).1, &it.sig)),
            Some(Item::Const(it)) => add(path, vec![Fact::plain(format!("const {}", scope.ty(&it.ty)))]),
            Some(Item::Static(it)) => add(path, vec![Fact::plain(format!("static {}", scope.ty(&it.ty)))]),
            _ => {}
        }
    }
    for (module, block) in &index.impls {
        if let Some(owner) = owner_of(index, &released, module, block) {
            add(owner, of_impl(scope(module), owner, block));
        }
    }
    api
}

/// Follows aliases such as `type Old<T> = New<T>`, which are as good as a re-export.
fn follow_renames(index: &Index, definition: String) -> String {
    let module = split(&definition).0;
    if let Some(Item::Type(alias)) = index.item(&definition, Namespace::Type)
        && let Type::Path(target) = &*alias.ty
        && let Some(next) = index.resolve(module, &bare(&target.path), Namespace::Type)
    {
        let released = HashMap::new();
        let mut scope = Scope::new(index, &released, module, Purpose::Record);
        if scope.declare(&alias.generics, 'T') == without_lifetimes(&scope.arguments(&target.path)) {
            return follow_renames(index, next);
        }
    }
    definition
}

/// Removes the numbered lifetimes from the beginning of a type's arguments, where a `derive` or an `impl` may as well elide them.
fn without_lifetimes(ty: &str) -> String {
    (0..4).fold(ty.to_owned(), |ty, number| {
        ty.replace(&format!("<'t{number}, "), "<").replace(&format!("<'t{number}>"), "")
    })
}

/// Returns the first released type or trait in the head of an `impl`; `None` if the head names anything that is not released.
fn owner_of<'r>(
    index: &Index,
    released: &'r HashMap<String, String>,
    module: &str,
    block: &ItemImpl,
) -> Option<&'r String> {
    let mut named = Vec::new();
    paths_in_type(&block.self_ty, &mut named);
    block.trait_.iter().for_each(|(_, path, _)| paths_in_path(path, &mut named));
    let mut owner = None;
    for path in named.iter().filter(|path| !block.generics.type_params().any(|it| it.ident == path)) {
        let definition = follow_renames(index, index.resolve(module, path, Namespace::Type).unwrap_or_default());
        if released.contains_key(&definition) || index.item(&definition, Namespace::Type).is_some() {
            owner = owner.or(Some(released.get(&definition)?));
        }
    }
    owner
}

fn paths_in_type(ty: &Type, paths: &mut Vec<String>) {
    match ty {
        Type::Path(it) => paths_in_path(&it.path, paths),
        Type::Reference(it) => paths_in_type(&it.elem, paths),
        Type::Slice(it) => paths_in_type(&it.elem, paths),
        Type::Tuple(it) => it.elems.iter().for_each(|ty| paths_in_type(ty, paths)),
        Type::TraitObject(it) => {
            if let Some(syn::TypeParamBound::Trait(bound)) = it.bounds.first() {
                paths_in_path(&bound.path, paths);
            }
        }
        _ => {}
    }
}

fn paths_in_path(path: &Path, paths: &mut Vec<String>) {
    paths.push(bare(path));
    let Some(syn::PathArguments::AngleBracketed(arguments)) = path.segments.last().map(|it| &it.arguments) else {
        return;
    };
    for argument in &arguments.args {
        if let syn::GenericArgument::Type(ty) = argument {
            paths_in_type(ty, paths);
        }
    }
}

fn of_type(mut scope: Scope<'_>, path: &str, item: Option<&Item>) -> Vec<Fact> {
    let field = |scope: &Scope<'_>, (number, field): (usize, &syn::Field)| {
        format!("{}: {}", field.ident.as_ref().map_or(number.to_string(), ToString::to_string), scope.ty(&field.ty))
    };
    match item {
        Some(Item::Struct(it)) => {
            let mut facts = of_declaration(&mut scope, path, &it.generics, &it.attrs);
            let public = it.fields.iter().enumerate().filter(|(_, it)| scope.includes(Access::of(&it.vis, &it.attrs)));
            facts.extend(public.map(|it| Fact::plain(format!(".{}", field(&scope, it)))));
            facts
        }
        Some(Item::Enum(it)) => {
            let mut facts = of_declaration(&mut scope, path, &it.generics, &it.attrs);
            for variant in it.variants.iter().filter(|it| scope.includes(Access::of_exported(&it.attrs))) {
                facts.extend(
                    variant
                        .fields
                        .iter()
                        .enumerate()
                        .map(|it| Fact::plain(format!("{}.{}", variant.ident, field(&scope, it)))),
                );
            }
            facts
        }
        Some(Item::Trait(it)) => of_trait(scope, it),
        Some(Item::Type(it)) => {
            vec![Fact::plain(format!("type{} = {}", scope.declare(&it.generics, 'T'), scope.ty(&it.ty)))]
        }
        _ => vec![Fact::plain("type".to_owned())],
    }
}

/// Declares the parameters of a struct or enum. Returns them, and its derived traits as [`of_impl`] would spell them.
fn of_declaration(scope: &mut Scope<'_>, path: &str, generics: &Generics, attributes: &[Attribute]) -> Vec<Fact> {
    let parameters = scope.declare(generics, 'T');
    scope.set_self(format!("{path}{parameters}"));
    let mut facts = vec![Fact::bounded(format!("type{parameters}"), scope)];
    for (number, parameter) in generics.type_params().enumerate() {
        facts.extend(parameter.default.iter().map(|ty| Fact::plain(format!("default T{number} = {}", scope.ty(ty)))));
    }
    for derived in attributes.iter().flat_map(|attribute| derived_traits(&attribute.meta)) {
        let name = scope.trait_name(&derived);
        let mut fact = Fact::bounded(format!("impl {name} for Self{parameters}"), scope);
        fact.demands.extend((0..generics.type_params().count()).map(|number| format!("T{number}: {name}")));
        facts.push(fact);
        if name == "Error" {
            facts.push(Fact::bounded(format!("impl Display for Self{parameters}"), scope));
        }
    }
    facts
}

/// Returns the traits that an attribute derives. The condition of a `cfg_attr` counts as true, as every feature does.
fn derived_traits(attribute: &Meta) -> Vec<Path> {
    let Meta::List(list) = attribute else { return Vec::new() };
    let arguments = list.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).unwrap_or_default();
    if list.path.is_ident("derive") {
        arguments.iter().map(|argument| argument.path().clone()).collect()
    } else if list.path.is_ident("cfg_attr") {
        arguments.iter().skip(1).flat_map(derived_traits).collect()
    } else {
        Vec::new()
    }
}

/// A program may both call and implement a trait, so the bounds of its items may become neither more nor fewer.
fn of_trait(mut scope: Scope<'_>, item: &ItemTrait) -> Vec<Fact> {
    scope.set_self("Self".to_owned());
    let offer = format!("trait{}({})", scope.declare(&item.generics, 'T'), scope.sum(&item.supertraits));
    let mut head = Fact { offer, demands: std::mem::take(&mut scope.bounds) };
    let mut facts = Vec::new();
    for member in &item.items {
        let mut scope = scope.clone();
        let (name, is_required, offer) = match member {
            TraitItem::Fn(it) => {
                (&it.sig.ident, it.default.is_none(), scope.function(&it.sig.ident.to_string(), &it.sig))
            }
            TraitItem::Const(it) => {
                (&it.ident, it.default.is_none(), format!("const {}: {}", it.ident, scope.ty(&it.ty)))
            }
            TraitItem::Type(it) => (
                &it.ident,
                true,
                format!("type {}{}({})", it.ident, scope.declare(&it.generics, 'F'), scope.sum(&it.bounds)),
            ),
            _ => continue,
        };
        head.demands.extend(is_required.then(|| format!("requires {name}")));
        facts.push(Fact::plain(if scope.bounds.is_empty() {
            offer
        } else {
            format!("{offer} where {}", list(scope.bounds))
        }));
    }
    facts.push(head);
    facts
}

fn of_impl(mut scope: Scope<'_>, owner: &str, block: &ItemImpl) -> Vec<Fact> {
    scope.declare(&block.generics, 'T');
    let self_type = scope.ty(&block.self_ty);
    let short = without_lifetimes(&self_type.replacen(owner, "Self", 1));
    scope.set_self(self_type);
    let mut facts = Vec::new();
    let prefix = match &block.trait_ {
        // A program cannot name `Drop` in a useful way.
        Some((_, path, _)) if path.is_ident("Drop") => return facts,
        Some((_, path, _)) => {
            let head = format!("impl {} for {short}", without_lifetimes(&scope.trait_name(path)));
            facts.push(Fact::bounded(head.clone(), &scope));
            head + ": "
        }
        None if short == "Self" => String::new(),
        None => format!("impl {short}: "),
    };
    for member in &block.items {
        match member {
            ImplItem::Fn(it) if scope.includes(Access::of(&it.vis, &it.attrs)) => {
                facts.extend(of_function(scope.clone(), &prefix, &it.sig.ident.to_string(), &it.sig));
            }
            ImplItem::Const(it) if scope.includes(Access::of(&it.vis, &it.attrs)) => {
                facts.push(Fact::bounded(format!("{prefix}const {}: {}", it.ident, scope.ty(&it.ty)), &scope));
            }
            ImplItem::Type(it) => facts.push(Fact::plain(format!("{prefix}type {} = {}", it.ident, scope.ty(&it.ty)))),
            _ => {}
        }
    }
    facts
}

/// `const` is a fact of its own, so a function may gain it.
fn of_function(mut scope: Scope<'_>, prefix: &str, name: &str, signature: &Signature) -> Vec<Fact> {
    let mut facts = vec![Fact::bounded(format!("{prefix}{}", scope.function(name, signature)), &scope)];
    facts.extend(signature.constness.map(|_| Fact::plain(format!("{prefix}const fn {name}"))));
    facts
}
