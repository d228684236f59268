//! Generates the code for a service: the rewritten trait, its server type and its client type.
use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, format_ident, quote, quote_spanned};
use syn::{Attribute, Ident, Type, ext::IdentExt, parse_quote, spanned::Spanned};

use crate::declaration::{ErrorForm, Method, Parameter, Returns, Service, is_named};

pub(crate) fn expand(service: &Service) -> TokenStream {
    let mut item = service.item.clone();
    item.colon_token.get_or_insert_default();
    item.supertraits.extend::<[syn::TypeParamBound; 3]>([
        parse_quote!(::core::marker::Send),
        parse_quote!(::core::marker::Sync),
        parse_quote!('static),
    ]);
    item.items = service.methods.iter().map(|method| syn::TraitItem::Verbatim(declaration(method))).collect();

    let name = &item.ident;
    let visibility = &item.vis;
    let server = format_ident!("{name}Server");
    let client = format_ident!("{name}Client");
    // The generated code has a type parameter called `Implementation`. If the trait mentions that name, add a prefix so that the
    // parameter does not shadow the user's type.
    let is_taken = item.to_token_stream().to_string().contains("Implementation");
    let implementation = format_ident!("{}Implementation", if is_taken { "__" } else { "" });
    let lints = allowed_lints(&item.attrs);
    let server_doc = format!("Serves an implementation of [`{name}`].");
    let client_doc = format!("Calls the methods of [`{name}`]. Clones share their connections.");
    let handlers = service.methods.iter().map(|method| handler(name, &implementation, &client, method));
    let calls = service.methods.iter().map(client_method);
    let signatures = service.methods.iter().map(|method| signature(service, method));
    let rows = service.methods.iter().map(|method| {
        let conditions = attributes(method, &["cfg"]);
        let constant = signature_name(method);
        quote!(#(#conditions)* *Self::#constant)
    });
    // Omit the helpers `with_options` and `mock` if the service has a method of the same name. Users can still call those helpers on
    // `Client`.
    let is_free = |function| service.methods.iter().all(|method| method.item.sig.ident != function);
    let with_options = is_free("with_options").then(|| {
        quote! {
            /// Returns a client whose calls have these options.
            #[must_use]
            #visibility fn with_options(&self, options: ::proconsul_rpc::CallOptions) -> Self {
                Self(self.0.with_options(options))
            }
        }
    });
    let mock = is_free("mock").then(|| {
        quote! {
            /// Returns a client whose calls go to `service`, in memory.
            #visibility async fn mock<#implementation: #name>(
                service: impl ::proconsul_rpc::IntoShared<#implementation, #server<#implementation>>,
            ) -> ::core::result::Result<Self, ::proconsul_rpc::BuildError> {
                ::proconsul_rpc::Client::mock(#server::from_arc(service.into_shared())).await.map(Self)
            }
        }
    });
    // The generated items allow `dead_code`, because a program often uses only the client or only the server.
    quote! {
        #[allow(dead_code)]
        #item

        #[doc = #server_doc]
        #[allow(dead_code)]
        #visibility struct #server<#implementation>(::std::sync::Arc<#implementation>);

        #[allow(dead_code)]
        impl<#implementation: #name> #server<#implementation> {
            /// Wraps an implementation, or an `Arc` of one.
            #visibility fn new(service: impl ::proconsul_rpc::IntoShared<#implementation, Self>) -> Self {
                Self(service.into_shared())
            }

            /// Wraps an implementation that the program keeps using.
            #visibility fn from_arc(service: ::std::sync::Arc<#implementation>) -> Self {
                Self(service)
            }
        }

        #lints
        impl<#implementation: #name> ::proconsul_rpc::Service for #server<#implementation> {
            fn methods(self) -> ::std::vec::Vec<::proconsul_rpc::Method> {
                ::std::vec![#(#handlers),*]
            }
        }

        #[doc = #client_doc]
        #[derive(Clone, Debug)]
        #[allow(dead_code)]
        #visibility struct #client(::proconsul_rpc::Client);

        #[allow(dead_code)]
        #lints
        impl #client {
            /// Calls the servers of `client`.
            #visibility fn new(client: &::proconsul_rpc::Client) -> Self {
                Self(::core::clone::Clone::clone(client))
            }

            #with_options
            #mock
            #(#signatures)*
            #(#calls)*
        }

        impl ::proconsul_rpc::ServiceClient for #client {
            const SIGNATURES: &'static [::proconsul_rpc::__private::Signature] = &[#(#rows),*];
        }
    }
}

/// Rewrites a trait method from `async fn` to a function that returns `impl Future + Send`. Implementations of the trait can still use
/// `async fn`.
fn declaration(method: &Method) -> TokenStream {
    let attributes = &method.item.attrs;
    let output = &method.output;
    let mut signature = method.item.sig.clone();
    signature.asyncness = None;
    signature.output = parse_quote!(-> impl ::core::future::Future<Output = #output> + ::core::marker::Send);
    let body = method.item.default.as_ref().map_or_else(|| quote!(;), |body| quote!({ async move #body }));
    quote!(#(#attributes)* #signature #body)
}

fn signature_name(method: &Method) -> Ident {
    format_ident!("SIGNATURE_{}", method.item.sig.ident, span = Span::call_site())
}

/// Generates the method's `Signature` constant, which the server, the client and the schema all use.
fn signature(service: &Service, method: &Method) -> TokenStream {
    let Method { wire_name, is_repeatable, .. } = method;
    let private = quote!(::proconsul_rpc::__private);
    // Use the span of the user's type, so that the compiler points there if the type lacks `Serialize` or `Deserialize`.
    let traced = |ty: &Type| quote_spanned!(ty.span()=> ::proconsul_rpc::__private::Traced::of::<#ty>());
    let optional = |ty: Option<&Type>| {
        ty.map(traced).map_or(quote!(::core::option::Option::None), |ty| quote!(::core::option::Option::Some(#ty)))
    };
    let (names, types) = arguments(method);
    let parameters = names.iter().zip(types).map(|(name, ty)| {
        let name = name.unraw().to_string();
        let sent = sent_type(ty);
        let mut traced = quote_spanned!(ty.span()=> ::proconsul_rpc::__private::Traced::of::<#sent>());
        if is_named(ty, "Context") {
            traced = quote_spanned!(ty.span()=> { ::proconsul_rpc::__private::check_context::<#sent>(); #traced });
        }
        quote!(#private::Parameter { name: #name, is_option: #private::Is::<#ty>::OPTION, traced: #traced })
    });
    let codec = service
        .standard_msgpack
        .map_or(quote!(#private::Codec::Consul), |span| quote_spanned!(span=> ::proconsul_rpc::__standard_msgpack!()));
    let returns = match method.returns {
        Returns::Reply => quote!(Reply),
        Returns::Replies => quote!(Replies),
        Returns::Watched => quote!(Watched),
    };
    let requests = optional(requests(method).map(|(_, item)| item));
    let reply = traced(&method.reply);
    let error = match &method.error {
        ErrorForm::Text => optional(None),
        ErrorForm::Typed(ty) => optional(Some(ty)),
        ErrorForm::TypedIfResult(outcome) => quote!(#outcome::TRACED),
    };
    let lints = allowed_lints(&method.item.attrs);
    let conditions = attributes(method, &["cfg"]);
    let constant = signature_name(method);
    quote! {
        #(#conditions)* #lints
        const #constant: &'static #private::Signature = {
            use #private::NotOption as _;
            &#private::Signature {
                name: #wire_name,
                is_repeatable: #is_repeatable,
                codec: #codec,
                parameters: &[#(#parameters),*],
                requests: #requests,
                returns: #private::Returns::#returns,
                reply: #reply,
                error: #error,
            }
        };
    }
}

/// Generates the expression that builds the server's `Method`: the method's signature, with a handler that calls the user's
/// implementation.
fn handler(service: &Ident, implementation: &Ident, client: &Ident, method: &Method) -> TokenStream {
    // Mixed-site hygiene keeps these variables from clashing with the user's argument names. The span is located at the user's return
    // type, so that type errors point there.
    let at_output = Span::mixed_site().located_at(method.output.span());
    let [this, context, requests, result, error] =
        ["service", "context", "requests", "result", "error"].map(|name| Ident::new(name, at_output));
    let server = quote!(self);
    let Method { output, outcome, reply, .. } = method;
    let lints = allowed_lints(&method.item.attrs);
    let inline = method.is_inline.then(|| quote!(.inline()));
    let function = &method.item.sig.ident;
    let conditions = attributes(method, &["cfg"]);
    let constant = signature_name(method);
    let passed = method.parameters.iter().map(|parameter| match parameter {
        Parameter::Context => quote!(&#context),
        Parameter::Argument(name, _) => quote!(#name),
        Parameter::Requests(_, item) => quote_spanned!(item.span()=> #requests.typed::<#item>()),
    });
    let receiver = if method.takes_arc { quote!(#this) } else { quote!(&#this) };
    let argument = argument_type(method);
    let pattern = if arguments(method).0.is_empty() { quote!(_) } else { argument_value(method) };
    let convert = match &method.error {
        ErrorForm::Typed(ty) => {
            quote_spanned!(at_output=> |#error| ::proconsul_rpc::__private::typed_error::<#ty>(#error))
        }
        ErrorForm::TypedIfResult(outcome) => quote_spanned!(at_output=> #outcome::boxed),
        // Use a function and not a closure. A method that returns no `Result` has the error type `!`, for which a closure would cause
        // an "unreachable code" warning in the user's crate.
        ErrorForm::Text => quote_spanned!(at_output=> ::proconsul_rpc::__private::boxed_error),
    };
    let (constructor, convert_items) = match method.returns {
        Returns::Reply => ("replying", None),
        Returns::Watched => ("watching", None),
        Returns::Replies => (
            "streaming",
            Some(
                quote_spanned!(at_output=> .map(|#result| ::proconsul_rpc::__private::boxed_errors(#result, #convert))),
            ),
        ),
    };
    let constructor = Ident::new(constructor, at_output);
    // Serializing a handler's error drops its `source()` chain, in which a `NotLeader` error may be. So look for `NotLeader` first.
    let convert = match method.error {
        ErrorForm::Text => convert,
        _ => quote_spanned!(at_output=> {
            #[allow(unused_imports)]
            use ::proconsul_rpc::__private::NotError as _;
            ::proconsul_rpc::__private::or_not_leader(::proconsul_rpc::__private::Is::<<#output as #outcome>::Error>::NOT_LEADER, #convert)
        }),
    };
    quote_spanned! {at_output=>
        #(#conditions)*
        #lints
        {
            let #this = ::std::sync::Arc::clone(&#server.0);
            ::proconsul_rpc::__private::#constructor::<#argument, #reply, _>(*#client::#constant, move |#context, #pattern, #requests| {
                let #this = ::std::sync::Arc::clone(&#this);
                async move {
                    let #result = <#implementation as #service>::#function(#receiver, #(#passed),*).await;
                    <#output as #outcome>::into_result(#result) #convert_items .map_err(#convert)
                }
            }) #inline
        }
    }
}

fn client_method(method: &Method) -> TokenStream {
    let Method { wire_name, reply, .. } = method;
    let function = &method.item.sig.ident;
    let mut kept: Vec<_> = attributes(method, &["cfg", "doc", "deprecated"]).cloned().collect();
    if attributes(method, &["doc"]).next().is_none() {
        let text = format!("Calls `{wire_name}`.");
        kept.push(parse_quote!(#[doc = #text]));
    }
    let lints = allowed_lints(&method.item.attrs);
    let parameters = method.parameters.iter().filter_map(|parameter| match parameter {
        Parameter::Context => None,
        Parameter::Argument(name, ty) => Some(quote!(#name: #ty)),
        Parameter::Requests(name, item) => Some(quote!(#name: ::proconsul_rpc::Streaming<#item>)),
    });
    // The compiler also reports an unsuitable reply type at the generated call and at its `await`. This span makes those errors point
    // at the user's return type.
    let at_output = Span::call_site().located_at(method.output.span());
    let argument = argument_type(method);
    let value = argument_value(method);
    let constant = signature_name(method);
    let error = match &method.error {
        ErrorForm::Typed(ty) => quote_spanned!(at_output=> ::proconsul_rpc::TypedError<#ty>),
        ErrorForm::TypedIfResult(outcome) => quote_spanned!(at_output=> #outcome::ClientError),
        ErrorForm::Text => quote!(::proconsul_rpc::CallError),
    };
    let call = |function: &str, more| {
        let function = Ident::new(function, at_output);
        quote_spanned!(at_output=> ::proconsul_rpc::__private::#function::<#argument, #reply, #error>(&self.0, Self::#constant, #value, #more))
    };
    let requests = requests(method).map(|(name, item)| quote_spanned!(item.span()=> ::proconsul_rpc::__private::Upload::of::<#item>(Self::#constant, #name)));
    let (output, sending) = match (method.returns, requests) {
        (Returns::Watched, _) => {
            let watching = call("watch", None);
            return quote_spanned! {at_output=>
                #(#kept)* #lints
                pub fn #function(&self, #(#parameters),*) -> ::proconsul_rpc::Changes<#reply, #error> {
                    #watching
                }
            };
        }
        (Returns::Reply, None) => (quote!(#reply), call("call", None)),
        (Returns::Reply, requests) => (quote!(#reply), call("upload", requests)),
        (Returns::Replies, requests) => (
            quote_spanned!(at_output=> ::proconsul_rpc::Streaming<#reply, #error>),
            call("open", requests.or(Some(quote!(::proconsul_rpc::__private::Upload::NONE)))),
        ),
    };
    quote_spanned! {at_output=>
        #(#kept)* #lints
        pub async fn #function(&self, #(#parameters),*) -> ::core::result::Result<#output, #error> {
            #sending.await
        }
    }
}

/// Returns the name and the item type of the method's `Streaming` parameter, if it has one.
fn requests(method: &Method) -> Option<(&Ident, &Type)> {
    method.parameters.iter().find_map(|parameter| match parameter {
        Parameter::Requests(name, item) => Some((name, &**item)),
        Parameter::Context | Parameter::Argument(..) => None,
    })
}

/// Returns the type in which all arguments are sent together: `NoArgument`, the only argument's type, or a tuple. Compiler errors about
/// the tuple point at the method's name.
fn argument_type(method: &Method) -> TokenStream {
    match &Vec::from_iter(arguments(method).1.into_iter().map(sent_type))[..] {
        [] => quote!(::proconsul_rpc::__private::NoArgument),
        [ty] => quote!(#ty),
        types => quote_spanned!(method.item.sig.ident.span()=> (#(#types),*)),
    }
}

/// Returns the type in which an argument is sent, which is normally its declared type.
///
/// A type named `Context` is wrapped in `NamedContext`. It may be the user's own type, or `proconsul_rpc::Context` passed by value by
/// mistake. The macro sees only the name, so the wrapper lets the compiler tell the two apart.
fn sent_type(ty: &Type) -> TokenStream {
    if !is_named(ty, "Context") {
        return quote!(#ty);
    }
    quote_spanned!(ty.span()=> ::proconsul_rpc::__private::NamedContext<#ty, {
        #[allow(unused_imports)]
        use ::proconsul_rpc::__private::NotContext as _;
        ::proconsul_rpc::__private::Is::<#ty>::CONTEXT
    }>)
}

/// Returns the expression that packs the arguments into a value of [`argument_type`]. The same tokens serve as the pattern that unpacks
/// them on the server.
fn argument_value(method: &Method) -> TokenStream {
    let (names, types) = arguments(method);
    let value = |(name, ty): (&Ident, &Type)| match is_named(ty, "Context") {
        true => quote!(::proconsul_rpc::__private::NamedContext(#name)),
        false => quote!(#name),
    };
    match &Vec::from_iter(names.into_iter().zip(types).map(value))[..] {
        [] => quote!(::proconsul_rpc::__private::NoArgument),
        [name] => quote!(#name),
        names => quote!((#(#names),*)),
    }
}

fn arguments(method: &Method) -> (Vec<&Ident>, Vec<&Type>) {
    let pairs = method.parameters.iter().filter_map(|parameter| match parameter {
        Parameter::Context | Parameter::Requests(..) => None,
        Parameter::Argument(name, ty) => Some((name, &**ty)),
    });
    pairs.unzip()
}

fn attributes<'m>(method: &'m Method, names: &'m [&str]) -> impl Iterator<Item = &'m Attribute> {
    method.item.attrs.iter().filter(|attribute| names.iter().any(|name| attribute.path().is_ident(name)))
}

/// Copies the user's `#[allow]` and `#[expect]` attributes for generated code that repeats the user's names. Each `expect` becomes an
/// `allow`, because the generated code may not trigger the lint.
fn allowed_lints(attributes: &[Attribute]) -> TokenStream {
    let lints = attributes.iter().filter(|it| it.path().is_ident("allow") || it.path().is_ident("expect"));
    let lists = lints.filter_map(|attribute| Some(&attribute.meta.require_list().ok()?.tokens));
    quote!(#(#[allow(#lists)])*)
}
