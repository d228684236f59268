//! Public structs and enums keep what released versions promised (`docs/compatibility.md`).
//!
//! The compiler makes the first check. `tests/released/VERSION/types.in` has a line for each new or changed type, and [`released!`] turns
//! that line into what a dependent program may contain: a struct literal, a `match` without a wildcard, and a bound for each auto
//! trait. If this test does not compile, a released type has lost an auto trait, or has lost or gained a field or a variant. Change the
//! type back, and put what is new into a new type or behind a method.
//!
//! The second check reads the sources: a public type that no release has must be `#[non_exhaustive]`.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test that fails panics")]
#![allow(deprecated, reason = "released names stay, as deprecated aliases")]

mod sources; // finds exhaustive public types in the source files

use std::{
    any::type_name,
    collections::BTreeSet,
    panic::{RefUnwindSafe, UnwindSafe},
};

/// Holds each type to its line, `PATH: [AUTO TRAITS] KEYWORD { MEMBERS };`. Members that begin with `..` may become more. `types` returns
/// the paths at which the types are defined today, wherever they have moved and however they were renamed.
macro_rules! released {
    ($($ty:ty: [$($auto:ident)*] $keyword:ident $members:tt;)*) => {
        $(#[allow(dead_code, reason = "it only has to compile")]
        const _: () = {
            type Released = $ty;
            fn _has_auto_traits<T: ?Sized $(+ $auto)*>() {}
            fn _is_as_released(value: &Released) {
                _has_auto_traits::<$ty>();
                shape!(value $keyword $members);
            }
        };)*

        pub(super) fn types() -> Vec<&'static str> {
            vec![$(type_name::<$ty>()),*]
        }
    };
}

/// Builds the type `Released`, or takes a value of it apart, as completely as its release allowed.
macro_rules! shape {
    ($value:ident struct { .. $($field:tt)* }) => { let Released { $($field: _,)* .. } = $value; };
    // A literal rather than a pattern, because the compiler's error then names the struct and its new field.
    ($value:ident struct { $($field:tt)* }) => { let _ = ($value, Released { $($field: any(),)* }); };
    ($value:ident enum { .. $($variant:ident $fields:tt)* }) => {
        #[allow(unreachable_patterns, reason = "the type may have become exhaustive")]
        match $value { $(pattern!([Released::$variant] $fields) => {})* _ => {} }
    };
    ($value:ident enum { $($variant:ident $fields:tt)* }) => { match *$value { $(pattern!([Released::$variant] $fields) => {})* } };
}

macro_rules! pattern {
    ([$($path:tt)*] { .. $($field:tt)* }) => { $($path)* { $($field: _,)* .. } };
    ([$($path:tt)*] { $($field:tt)* }) => { $($path)* { $($field: _,)* } };
}

/// Names each constant and function that a macro defines, and that `cargo xtask signatures` therefore cannot see.
macro_rules! names {
    ($($name:path;)*) => { fn _names_exist() { $(let _ = &$name;)* } };
}

fn any<T>() -> T {
    unreachable!("the functions that call this one are only compiled")
}

mod v0_1_0 {
    use super::*;
    include!("../../released/0.1.0/types.in");
}

mod v0_1_1 {
    use super::*;
    include!("../../released/0.1.1/types.in");
}

mod v0_1_2 {
    use super::*;
    include!("../../released/0.1.2/types.in");
    include!("../../released/0.1.2/names.in");
}

mod v0_1_3 {
    use super::*;
    include!("../../released/0.1.3/types.in");
    include!("../../released/0.1.3/names.in");
}

mod v0_1_4 {
    use super::*;
    include!("../../released/0.1.4/types.in");
    include!("../../released/0.1.4/names.in");
}

mod v0_1_5 {
    use super::*;
    include!("../../released/0.1.5/types.in");
    include!("../../released/0.1.5/names.in");
}

mod v0_1_6 {
    use super::*;
    include!("../../released/0.1.6/types.in");
    include!("../../released/0.1.6/names.in");
}

mod v0_1_7 {
    use super::*;
    include!("../../released/0.1.7/types.in");
    include!("../../released/0.1.7/names.in");
}

mod v0_1_8 {
    use super::*;
    include!("../../released/0.1.8/types.in");
    include!("../../released/0.1.8/names.in");
}

#[test]
fn every_folder_of_a_release_is_held() {
    let folders = std::fs::read_dir(sources::workspace().join("tests/released")).unwrap().map(|entry| entry.unwrap());
    for folder in folders.filter(|entry| entry.path().is_dir() && entry.file_name() != "data") {
        let line = format!("include!(\"../../released/{}/types.in\");", folder.file_name().display());
        assert!(include_str!("main.rs").contains(&line), "run `cargo xtask shapes`, and add a module with {line}");
    }
}

#[test]
fn a_new_public_type_is_not_exhaustive() {
    // `proconsul_mux::driver::Quiet<()>` becomes the crate, the module and the name.
    let paths = [
        v0_1_0::types(),
        v0_1_1::types(),
        v0_1_2::types(),
        v0_1_3::types(),
        v0_1_4::types(),
        v0_1_5::types(),
        v0_1_6::types(),
        v0_1_7::types(),
        v0_1_8::types(),
    ]
    .concat()
    .into_iter()
    .filter_map(|name| name.split('<').next());
    let mut released: Vec<Vec<&str>> =
        paths.collect::<BTreeSet<_>>().iter().map(|path| path.split("::").collect()).collect();

    let found = sources::exhaustive_types();
    assert!(
        found.iter().any(|ty| ty.library == "proconsul_client" && ty.name == "Options"),
        "the sources were not read"
    );
    // A released type excuses one definition only, so a new `Config` does not pass for an old one of the same crate.
    let mut new = Vec::new();
    for ty in found {
        match released.iter().position(|path| path[0] == ty.library && path[path.len() - 1] == ty.name) {
            Some(index) => drop(released.swap_remove(index)),
            None => new.push(format!("{}: {}", ty.place, ty.name)),
        }
    }
    assert!(
        new.is_empty(),
        "these public types are new, and could never gain a field or a variant after a release. Mark each `#[non_exhaustive]`, or \
         `#[doc(hidden)]` if only crates of this workspace need it:\n{}",
        new.join("\n")
    );
}
