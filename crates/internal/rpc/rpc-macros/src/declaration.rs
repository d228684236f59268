//! Parses and validates a service's trait. Each mistake is reported as a compile error at the tokens that cause it.
use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, quote_spanned};
use syn::{
    Attribute, Error, FnArg, GenericArgument, Ident, ItemTrait, LitBool, LitStr, Pat, PathArguments, Result,
    ReturnType, Signature, Token, TraitItem, TraitItemFn, Type, ext::IdentExt, parse::Parser, parse_quote_spanned,
    spanned::Spanned,
};

/// Maximum number of arguments of a method. Arguments are sent as a tuple, and serde supports tuples of up to 16 elements.
const ARGUMENTS_MAX: usize = 16;

pub(crate) struct Service {
    /// The trait, without its methods.
    pub(crate) item: ItemTrait,
    pub(crate) methods: Vec<Method>,
    /// The span of the option `standard_msgpack`, if the service has that option.
    pub(crate) standard_msgpack: Option<Span>,
}

pub(crate) struct Method {
    /// The method's declaration, with its `#[rpc(…)]` attributes removed.
    pub(crate) item: TraitItemFn,
    /// The method's name on the wire, in the form `Service.Method`.
    pub(crate) wire_name: String,
    pub(crate) is_repeatable: bool,
    /// The receiver is `self: Arc<Self>`.
    pub(crate) takes_arc: bool,
    /// The server runs this method's calls in the connection's task, instead of spawning a task for each call.
    pub(crate) is_inline: bool,
    pub(crate) returns: Returns,
    pub(crate) parameters: Vec<Parameter>,
    /// The whole return type.
    pub(crate) output: Type,
    /// The path of the `HandlerOutput` trait that converts the method's return value into a `Result`.
    pub(crate) outcome: TokenStream,
    /// The type that the client receives.
    pub(crate) reply: Type,
    pub(crate) error: ErrorForm,
}

/// How a handler's error reaches the client.
pub(crate) enum ErrorForm {
    Text,
    /// The error is serialized as a value of this type.
    Typed(Box<Type>),
    /// The service has `typed_error`, but the method's return type may be an alias, so the compiler must decide whether it is a `Result`.
    /// If it is, its error is sent serialized and not as text.
    ///
    /// The tokens are the path `<Output as TypedHandlerOutput<…>>`.
    TypedIfResult(TokenStream),
}

/// The options of a service that apply to its methods.
#[derive(Clone, Copy, Default)]
struct Defaults {
    inline: bool,
    typed_error: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Returns {
    Reply,
    Replies,
    Watched,
}

/// The options from a method's `#[rpc(…)]` attributes.
#[derive(Default)]
struct Options {
    name: Option<String>,
    repeatable: bool,
    watch: bool,
    typed_error: Option<bool>,
    inline: bool,
}

pub(crate) enum Parameter {
    Context,
    Argument(Ident, Box<Type>),
    /// A stream of requests, with the type of its items.
    Requests(Ident, Box<Type>),
}

impl Service {
    pub(crate) fn read(options: TokenStream, item: TokenStream) -> Result<Self> {
        let mut item: ItemTrait = syn::parse2(item).map_err(|error| {
            Error::new(
                error.span(),
                "`#[service]` belongs on a trait, above attributes that copy it, such as `#[automock]`",
            )
        })?;
        let mut name = item.ident.unraw().to_string();
        let mut standard_msgpack = None;
        let mut defaults = Defaults::default();
        let read_option = syn::meta::parser(|option| {
            if option.path.is_ident("inline") {
                defaults.inline = true;
                return Ok(());
            }
            if option.path.is_ident("typed_error") {
                defaults.typed_error = true;
                return Ok(());
            }
            if option.path.is_ident("standard_msgpack") {
                standard_msgpack = Some(option.path.span());
                return Ok(());
            }
            if !option.path.is_ident("name") {
                let text = "beside `inline`, `typed_error` and `standard_msgpack`, the only option of a service is `name = \"…\"`";
                return Err(option.error(text));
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
            let method = Method::read(&name, defaults, function)?;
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
        Ok(Self { item, methods, standard_msgpack })
    }
}

impl Method {
    fn read(service: &str, defaults: Defaults, mut item: TraitItemFn) -> Result<Self> {
        let options = take_options(&mut item.attrs)?;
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

        let output = &match &signature.output {
            ReturnType::Type(_, output) => Type::clone(output),
            ReturnType::Default => parse_quote_spanned!(signature.ident.span()=> ()),
        };
        let is_typed = options.typed_error.unwrap_or(defaults.typed_error && !is_plain(output));
        let (returns, reply) = returned(output, &options, is_typed)?;
        require(!is_typed || !is_plain(output), output, "a `typed_error` method returns `Result<Reply, Error>`")?;
        let private = quote_spanned!(output.span()=> ::proconsul_rpc::__private);
        let error = if !is_typed {
            ErrorForm::Text
        } else if options.typed_error.is_some() || returns != Returns::Reply {
            ErrorForm::Typed(parse_quote_spanned!(output.span()=> <#output as #private::HandlerOutput<true>>::Error))
        } else {
            let is_result = is_result(output);
            ErrorForm::TypedIfResult(
                quote_spanned!(output.span()=> <#output as #private::TypedHandlerOutput<#is_result>>),
            )
        };
        let is_repeatable = options.repeatable || options.watch;
        Ok(Self {
            wire_name: format!("{service}.{}", options.name.unwrap_or_else(|| upper_camel_case(&signature.ident))),
            is_repeatable,
            takes_arc: takes_arc(signature)?,
            is_inline: defaults.inline || options.inline,
            returns,
            parameters: parameters(signature, is_repeatable)?,
            output: output.clone(),
            outcome: outcome(output),
            reply,
            error,
            item,
        })
    }
}

/// Returns true if the syntax alone shows that a return type is not a `Result`.
///
/// The generated client can then use the type as the user wrote it, so the client's documentation shows that type and not a trait
/// projection.
fn is_plain(output: &Type) -> bool {
    const NAMES: &str =
        "Streaming Watched Option Vec String bool char f32 f64 i8 i16 i32 i64 i128 isize u8 u16 u32 u64 u128 usize";
    !matches!(ungrouped(output), Type::Path(_) | Type::Macro(_) | Type::Paren(_))
        || NAMES.split(' ').any(|name| is_named(output, name))
}

/// Returns the path of the `HandlerOutput` trait that converts a value of the type `output` into a `Result`.
fn outcome(output: &Type) -> TokenStream {
    let is_result = is_result(output);
    quote_spanned!(output.span()=> ::proconsul_rpc::__private::HandlerOutput<#is_result>)
}

/// Returns a constant expression that is true if `output` is a `Result`. If `output` might be a type alias, the expression lets the
/// compiler decide.
fn is_result(output: &Type) -> TokenStream {
    let private = quote_spanned!(output.span()=> ::proconsul_rpc::__private);
    if is_plain(output) {
        quote_spanned!(output.span()=> false)
    } else if first_type_in(output, "Result").is_some() {
        quote_spanned!(output.span()=> true)
    } else {
        quote_spanned!(output.span()=> {
            #[allow(unused_imports)]
            use #private::NotResult as _;
            #private::Is::<#output>::RESULT
        })
    }
}

/// Determines whether a method returns one reply, a stream of replies or a watched value. Also returns the type of each reply.
fn returned(output: &Type, options: &Options, is_typed: bool) -> Result<(Returns, Type)> {
    let first = generic_types(output).next().filter(|_| !is_plain(output)).unwrap_or(output);
    match (options.watch, first_type_in(first, "Watched"), first_type_in(first, "Streaming")) {
        (true, Some(value), _) => Ok((Returns::Watched, value.clone())),
        (true, None, _) => Err(Error::new_spanned(first, "a `watch` method returns `Result<Watched<Value>>`")),
        (false, Some(_), _) => Err(Error::new_spanned(first, "a method that returns `Watched` needs `#[rpc(watch)]`")),
        (false, None, Some(item)) => {
            let text =
                "with `typed_error`, the stream has the method's error too: `Result<Streaming<Item, Error>, Error>`";
            require(!is_typed || generic_types(first).count() == 2, first, text)?;
            Ok((Returns::Replies, item.clone()))
        }
        (false, None, None) => {
            let text = "a reply needs a concrete type; a stream of replies is `Result<Streaming<Item>>`";
            require(!matches!(first, Type::ImplTrait(_)), first, text)?;
            let text = "a reply is decoded by the client, so it needs an owned type, such as `String` for `&str`";
            require(!matches!(first, Type::Reference(_)), first, text)?;
            let evident = if is_plain(output) { Some(output) } else { first_type_in(output, "Result") };
            let outcome = outcome(output);
            let resolved = || parse_quote_spanned!(output.span()=> <#output as #outcome>::Reply);
            Ok((Returns::Reply, evident.cloned().unwrap_or_else(resolved)))
        }
    }
}

/// Removes the `#[rpc(…)]` attributes from `attributes`, and returns the options that they set.
fn take_options(attributes: &mut Vec<Attribute>) -> Result<Options> {
    let mut options = Options::default();
    for attribute in attributes.extract_if(.., |attribute| attribute.path().is_ident("rpc")) {
        attribute.parse_nested_meta(|option| {
            match option.path.get_ident().map(Ident::to_string).as_deref() {
                Some("name") => options.name = Some(wire_name(&option.value()?.parse()?)?),
                Some("repeatable") => options.repeatable = true,
                Some("watch") => options.watch = true,
                Some("typed_error") => {
                    let is_on = !option.input.peek(Token![=]) || option.value()?.parse::<LitBool>()?.value;
                    options.typed_error = Some(is_on);
                }
                Some("inline") => options.inline = true,
                _ => {
                    let text =
                        "the options of a method are `inline`, `typed_error`, `repeatable`, `watch` and `name = \"…\"`";
                    return Err(option.error(text));
                }
            }
            Ok(())
        })?;
    }
    Ok(options)
}

fn takes_arc(signature: &Signature) -> Result<bool> {
    let text = "a method takes `&self` or `self: Arc<Self>`, because its calls run at the same time: keep changing state in a `Mutex`";
    let Some(receiver) = signature.receiver() else { return Err(Error::new_spanned(&signature.ident, text)) };
    let is_arc = matches!(&receiver.kind, syn::ReceiverKind::Typed(_, ty) if is_named(ty, "Arc"));
    require(is_arc || matches!(receiver.kind, syn::ReceiverKind::Reference(_, _, None)), receiver, text)?;
    Ok(is_arc)
}

fn parameters(signature: &Signature, is_repeatable: bool) -> Result<Vec<Parameter>> {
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
                let text = "an argument is decoded from the request, so it needs an owned type, such as `String` for `&str`, or `Streaming<Item>` for a stream";
                return Err(Error::new_spanned(ty, text));
            }
            (Pat::Ident(name), ty) => match first_type_in(ty, "Streaming") {
                None => Parameter::Argument(name.ident.clone(), input.ty.clone()),
                Some(item) => {
                    let is_first = !parameters.iter().any(|earlier| matches!(earlier, Parameter::Requests(..)));
                    require(is_first, ty, "a method has one stream of requests: make its items an enum")?;
                    require(
                        !is_repeatable,
                        ty,
                        "a stream of requests cannot be sent twice: remove `repeatable` or `watch`",
                    )?;
                    require(
                        generic_types(ty).count() == 1,
                        ty,
                        "a stream of requests has no typed error: write `Streaming<Item>`",
                    )?;
                    Parameter::Requests(name.ident.clone(), Box::new(item.clone()))
                }
            },
            (_, ty) if is_named(ty, "Context") => {
                let text =
                    "a method takes its `Context` by reference: write `&Context`; an argument of your own needs a name";
                return Err(Error::new_spanned(ty, text));
            }
            (pattern, _) => {
                return Err(Error::new_spanned(pattern, "an argument needs a name, which the client uses too"));
            }
        };
        parameters.push(parameter);
    }
    let count = parameters.iter().filter(|parameter| matches!(parameter, Parameter::Argument(..))).count();
    require(count <= ARGUMENTS_MAX, &signature.ident, "a method has at most 16 arguments: put them into a struct")?;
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

pub(crate) fn is_named(ty: &Type, name: &str) -> bool {
    matches!(ungrouped(ty), Type::Path(path) if path.path.segments.last().is_some_and(|last| last.ident == name))
}

/// Returns the `T` of `name<T, …>`.
fn first_type_in<'t>(ty: &'t Type, name: &str) -> Option<&'t Type> {
    generic_types(ty).next().filter(|_| is_named(ty, name))
}

/// Returns the `A` and `B` of `Name<A, B>`.
fn generic_types(ty: &Type) -> impl Iterator<Item = &Type> {
    let last = if let Type::Path(path) = ungrouped(ty) { path.path.segments.last() } else { None };
    let arguments =
        last.and_then(
            |last| if let PathArguments::AngleBracketed(list) = &last.arguments { Some(&list.args) } else { None },
        );
    arguments
        .into_iter()
        .flatten()
        .filter_map(|argument| if let GenericArgument::Type(ty) = argument { Some(ty) } else { None })
}

/// Removes the invisible delimiters that the compiler puts around a type when a `macro_rules!` macro substitutes it.
fn ungrouped(ty: &Type) -> &Type {
    if let Type::Group(group) = ty { ungrouped(&group.elem) } else { ty }
}

fn require(holds: bool, tokens: impl ToTokens, text: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(Error::new_spanned(tokens, text)) }
}
