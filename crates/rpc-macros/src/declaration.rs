//! Reads the trait of a service. Every mistake becomes an error at the tokens that cause it.
use proc_macro2::TokenStream;
use quote::ToTokens;
use syn::{
    Attribute, Error, FnArg, GenericArgument, Ident, ItemTrait, LitStr, Pat, PathArguments, Result, ReturnType,
    Signature, TraitItem, TraitItemFn, Type, ext::IdentExt, parse::Parser,
};

pub(crate) struct Service {
    /// The trait, without its methods.
    pub(crate) item: ItemTrait,
    pub(crate) methods: Vec<Method>,
}

pub(crate) struct Method {
    /// The declaration, without the attribute `rpc`.
    pub(crate) item: TraitItemFn,
    /// `Service.Method`.
    pub(crate) wire_name: String,
    pub(crate) kind: Kind,
    pub(crate) parameters: Vec<Parameter>,
    /// The whole return type.
    pub(crate) output: Type,
    /// The type that the client receives.
    pub(crate) reply: Type,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Once,
    Repeatable,
    Watch,
}

pub(crate) enum Parameter {
    Context,
    Argument(Ident, Box<Type>),
}

impl Service {
    pub(crate) fn read(options: TokenStream, item: TokenStream) -> Result<Self> {
        let mut item: ItemTrait =
            syn::parse2(item).map_err(|error| Error::new(error.span(), "`#[service]` belongs on a trait"))?;
        let mut name = item.ident.unraw().to_string();
        let read_option = syn::meta::parser(|option| {
            if !option.path.is_ident("name") {
                return Err(option.error("the only option of a service is `name = \"…\"`"));
            }
            name = wire_name(&option.value()?.parse()?)?;
            Ok(())
        });
        read_option.parse2(options)?;
        require(item.generics.params.is_empty(), &item.generics, "a service cannot be generic: name concrete types")?;

        let mut methods = Vec::<Method>::new();
        for member in std::mem::take(&mut item.items) {
            let TraitItem::Fn(function) = member else {
                return Err(Error::new_spanned(member, "a service has only methods: move this item out of the trait"));
            };
            let method = Method::read(&name, function)?;
            let is_new = methods.iter().all(|other| other.wire_name != method.wire_name);
            let text = format!("two methods are named `{}`: rename one with `#[rpc(name = \"…\")]`", method.wire_name);
            require(is_new, &method.item.sig.ident, &text)?;
            methods.push(method);
        }
        require(
            !methods.is_empty(),
            &item.ident,
            "a service needs a method, such as `async fn ping(&self) -> Result<()>;`",
        )?;
        Ok(Self { item, methods })
    }
}

impl Method {
    fn read(service: &str, mut item: TraitItemFn) -> Result<Self> {
        let (name, kind) = take_options(&mut item.attrs)?;
        let signature = &item.sig;
        require(signature.asyncness.is_some(), signature.fn_token, "a method of a service is `async fn`")?;
        require(
            signature.generics.params.is_empty(),
            &signature.generics,
            "a method cannot be generic: name concrete types",
        )?;
        let text =
            "the client has a function `new`: rename the method, and keep its name with `#[rpc(name = \"New\")]`";
        require(signature.ident != "new", &signature.ident, text)?;

        let text = "a method returns `Result<Reply>`; without a reply, `Result<()>`";
        let ReturnType::Type(_, output) = &signature.output else {
            return Err(Error::new_spanned(&signature.ident, text));
        };
        let mut reply = first_type_in(output, "Result").ok_or_else(|| Error::new_spanned(output, text))?;
        match (kind, first_type_in(reply, "Watched")) {
            (Kind::Watch, Some(value)) => reply = value,
            (Kind::Watch, None) => {
                return Err(Error::new_spanned(reply, "a `watch` method returns `Result<Watched<Value>>`"));
            }
            (_, Some(_)) => {
                return Err(Error::new_spanned(reply, "a method that returns `Watched` needs `#[rpc(watch)]`"));
            }
            (_, None) => {}
        }
        Ok(Self {
            wire_name: format!("{service}.{}", name.unwrap_or_else(|| upper_camel_case(&signature.ident))),
            kind,
            parameters: parameters(signature)?,
            output: Type::clone(output),
            reply: reply.clone(),
            item,
        })
    }
}

/// Removes the attributes `rpc`, and returns the name and the kind that they give.
fn take_options(attributes: &mut Vec<Attribute>) -> Result<(Option<String>, Kind)> {
    let mut name = None;
    let mut kind = Kind::Once;
    for attribute in attributes.extract_if(.., |attribute| attribute.path().is_ident("rpc")) {
        attribute.parse_nested_meta(|option| {
            if option.path.is_ident("name") {
                name = Some(wire_name(&option.value()?.parse()?)?);
            } else if option.path.is_ident("watch") {
                kind = Kind::Watch;
            } else if !option.path.is_ident("repeatable") {
                return Err(option.error("the options of a method are `repeatable`, `watch` and `name = \"…\"`"));
            } else if kind == Kind::Once {
                kind = Kind::Repeatable;
            }
            Ok(())
        })?;
    }
    Ok((name, kind))
}

fn parameters(signature: &Signature) -> Result<Vec<Parameter>> {
    let text = "a method takes `&self`, because its calls run at the same time: keep changing state in a `Mutex`";
    let Some(receiver) = signature.receiver() else { return Err(Error::new_spanned(&signature.ident, text)) };
    require(receiver.reference.is_some() && receiver.mutability.is_none(), receiver, text)?;

    let mut parameters = Vec::new();
    for input in &signature.inputs {
        let FnArg::Typed(input) = input else { continue };
        let parameter = match (&*input.pat, &*input.ty) {
            (_, Type::Reference(reference))
                if is_named(&reference.elem, "Context") && reference.mutability.is_none() =>
            {
                Parameter::Context
            }
            (_, ty @ (Type::Reference(_) | Type::ImplTrait(_))) => {
                let text =
                    "an argument is decoded from the request, so it needs an owned type, such as `String` for `&str`";
                return Err(Error::new_spanned(ty, text));
            }
            (Pat::Ident(name), _) => Parameter::Argument(name.ident.clone(), input.ty.clone()),
            (pattern, _) => {
                return Err(Error::new_spanned(pattern, "an argument needs a name, which the client uses too"));
            }
        };
        parameters.push(parameter);
    }
    Ok(parameters)
}

fn wire_name(literal: &LitStr) -> Result<String> {
    let name = literal.value();
    let is_plain = !name.is_empty() && name.chars().all(|letter| letter.is_alphanumeric() || letter == '_');
    require(is_plain, literal, "a name consists of letters, digits and `_`")?;
    Ok(name)
}

fn upper_camel_case(name: &Ident) -> String {
    let capitalized = |word: &str| {
        let mut letters = word.chars();
        letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect::<String>()
    };
    name.unraw().to_string().split('_').map(capitalized).collect()
}

fn is_named(ty: &Type, name: &str) -> bool {
    matches!(ty, Type::Path(path) if path.path.segments.last().is_some_and(|last| last.ident == name))
}

/// Returns the `T` of `name<T, …>`.
fn first_type_in<'t>(ty: &'t Type, name: &str) -> Option<&'t Type> {
    let Type::Path(path) = ty else { return None };
    let last = path.path.segments.last().filter(|last| last.ident == name)?;
    let PathArguments::AngleBracketed(arguments) = &last.arguments else { return None };
    let GenericArgument::Type(first) = arguments.args.first()? else { return None };
    Some(first)
}

fn require(holds: bool, tokens: impl ToTokens, text: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(Error::new_spanned(tokens, text)) }
}
