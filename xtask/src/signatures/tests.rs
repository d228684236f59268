use super::*;

/// Reads a workspace whose libraries `a` and `b` have the sources before and after `---`. A source with the comment `/* internal */`
/// belongs to an internal crate.
fn workspace(sources: &str) -> Index {
    let root = tempfile::tempdir().unwrap();
    for (name, source) in ["a", "b"].into_iter().zip(sources.split("---")) {
        let folder = root.path().join("crates").join(name);
        fs::create_dir_all(folder.join("src")).unwrap();
        let api = if source.contains("/* internal */") { "internal" } else { "supported" };
        fs::write(folder.join("Cargo.toml"), format!("name = {name:?}\napi = {api:?}")).unwrap();
        fs::write(folder.join("src/lib.rs"), source).unwrap();
    }
    source::read_workspace(root.path()).unwrap()
}

fn compare(released: &str, today: &str) -> Vec<String> {
    breaks(&record(&workspace(released)), &workspace(today))
}

const RELEASED: &str = "
    use std::time::Instant;
    mod inner { pub fn inner(count: u8) {} pub(crate) fn private() {} }
    mod all { pub const LIMIT: usize = 1; }
    pub mod open { pub use crate::Pool; pub static NAME: &str = \"\"; }
    pub use {inner::inner, all::*, bytes::Bytes};
    #[derive(Clone)] pub struct Pool { pub size: u16, secret: i8 }
    pub enum Event { Lost(i16) }
    struct Private;
    type Outcome<T> = Result<T, Event>;
    pub type Pools = Vec<Pool>;
    impl Pool {
        pub const fn new() -> Self {}
        pub async fn get<K: Send + ?Sized>(&self, key: &K) -> Outcome<Instant> {}
        #[doc(hidden)] pub fn hidden() {}
    }
    impl From<Pool> for String {}
    impl From<Private> for Pool {}
    impl Iterator for Pool { type Item = u32; }
    pub trait Dial: Sync { fn dial(&self); fn close(&self) {} }
    table! { pub enum Made { A = \"a\" } }
    impl Made { pub fn by_hand() {} }
";

fn after(old: &str, new: &str) -> Vec<String> {
    assert!(RELEASED.contains(old), "{old}");
    compare(RELEASED, &RELEASED.replace(old, new))
}

#[test]
fn a_change_that_no_program_notices_passes() {
    for (old, new) in [
        ("count", "mut number"),
        ("K", "Key"),
        ("Send + ", ""),
        ("-> Self", "-> open::Pool"),
        (
            "<K: Send + ?Sized>(&self, key: &K) -> Outcome<Instant>",
            "<K>(&self, _: &K) -> Result<std::time::Instant, Event> where K: ?Sized + Send",
        ),
        ("pub fn inner", "pub const fn inner"),
        ("pub fn inner", "pub use self::renamed as inner; pub fn renamed"),
        ("#[derive(Clone)]", "impl std::clone::Clone for Pool {}"),
        ("#[derive(Clone)]", "#[cfg_attr(feature = \"clone\", derive(Clone))]"),
        ("pub enum Event", "pub type Event = Change; pub enum Change"),
        ("fn dial(&self);", "fn dial(&self) {} fn more(&self) {}"),
        ("= 1", "= 2"),
        ("secret: i8", ""),
        ("fn private", "fn other"),
        ("fn hidden", "fn other"),
        ("impl From<Private> for Pool {}", ""),
        ("mod all {", "mod all { pub use super::*;"),
    ] {
        assert_eq!(after(old, new), [""; 0], "{old} => {new}");
    }
}

#[test]
fn items_may_move_to_another_crate_behind_a_re_export() {
    assert_eq!(compare(RELEASED, &format!("pub use b::*; --- {RELEASED}")), [""; 0]);
    let moved = "pub use b::m::New as Old; pub fn f(_: b::m::New) {} --- pub mod m { pub struct New; }";
    assert_eq!(compare("pub struct Old; pub fn f(_: Old) {}", moved), [""; 0]);
}

#[test]
fn a_change_that_breaks_a_program_fails_at_its_path() {
    for (old, new, path) in [
        ("inner::inner,", "", "a::inner"),
        ("count: u8", "count: u8, more: u8", "a::inner"),
        ("all::*,", "", "a::LIMIT"),
        ("pub const LIMIT", "pub(crate) const LIMIT", "a::LIMIT"),
        ("usize", "u64", "a::LIMIT"),
        ("bytes::Bytes", "other::Bytes", "a::Bytes"),
        ("pub mod open", "mod open", "a::open::NAME"),
        ("pub use crate::Pool;", "pub struct Pool;", "a::open::Pool"),
        ("Vec<Pool>", "Vec<Event>", "a::Pools"),
        ("i16", "i32", "a::Event"),
        ("u16", "u64", "a::Pool"),
        ("std::time", "tokio::time", "a::Pool"),
        ("Result<T, Event>", "Option<T>", "a::Pool"),
        ("const fn", "fn", "a::Pool"),
        ("async fn", "fn", "a::Pool"),
        ("pub async", "#[cfg(test)] pub async", "a::Pool"),
        ("&self, key", "&mut self, key", "a::Pool"),
        ("&K", "&'static K", "a::Pool"),
        ("Send", "Send + Sync", "a::Pool"),
        (" + ?Sized", "", "a::Pool"),
        ("#[derive(Clone)]", "", "a::Pool"),
        ("impl From<Pool> for String {}", "", "a::Pool"),
        ("Item = u32", "Item = u64", "a::Pool"),
        ("fn dial(&self);", "fn dial(&self); fn more(&self);", "a::Dial"),
        ("fn close(&self) {}", "fn close(&self);", "a::Dial"),
        ("fn close(&self) {}", "", "a::Dial"),
        (": Sync", ": Sync + Clone", "a::Dial"),
        ("by_hand", "other", "a::Made"),
    ] {
        let breaks = after(old, new);
        assert_eq!(breaks.first().and_then(|text| text.split_whitespace().next()), Some(path), "{old} => {new}");
    }
    assert_eq!(compare("--- pub struct S;", ""), ["b::S is gone"]);
    assert_eq!(after("u8", "i8"), ["a::inner\n  - fn inner(u8)\n  + fn inner(i8)"]);
}

#[test]
fn an_internal_crate_keeps_what_it_released_and_promises_nothing_new() {
    let internal = format!("/* internal */ {RELEASED}");
    assert_eq!(compare(RELEASED, &internal), [""; 0]);
    assert_eq!(compare(RELEASED, &internal.replace("inner::inner,", "")), ["a::inner is gone"]);
    let api = record(&workspace("pub use b::f; --- /* internal */ pub fn f() {} pub fn g() {}"));
    assert_eq!(difference::write(&Api::new(), &api), "a::f\n  fn f()\n");
}

#[test]
fn a_member_that_was_hidden_after_its_release_is_still_compared() {
    for (member, changed) in [("pub size: u16", "pub size: u8"), ("Lost(i16)", "Lost(i8)"), ("pub const fn", "pub fn")]
    {
        assert_eq!(after(member, &format!("#[doc(hidden)] {member}")), [""; 0]);
        assert_eq!(after(member, &format!("#[doc(hidden)] {changed}")).len(), 1, "{changed}");
    }
}

#[test]
fn a_widening_replaces_the_listed_facts_of_its_own_item() {
    let released = "pub struct S<T>(pub T); pub struct Other<T>(T);";
    let widenings = "# A comment.\na::S\n- type<T0>\n+ type<T0, T1>\n+ default T1 = u8\na::Newer\n+ type\n";
    let widened = widen(record(&workspace(released)), widenings);
    let today = released.replace("S<T>", "S<T, E = u8>");
    assert_eq!(compare(released, &today).len(), 1);
    assert_eq!(breaks(&widened, &workspace(&today)), [""; 0]);
    // The wider form must hold from now on, and so must the facts and the items that are not listed.
    for (old, new) in [(", E = u8", ""), (" = u8", ""), ("pub T", "T"), ("Other<T>", "Other<T, E = u8>")] {
        assert_eq!(breaks(&widened, &workspace(&today.replace(old, new))).len(), 1, "{old} => {new}");
    }
}
