//! Describes a service's methods and types, for tools and for tests that detect breaking changes.
mod compare; // finds the changes between two schemas that would break a peer
mod hidden; // records the Rust types whose changes a comparison cannot detect
mod lossy; // warns about `Option`s whose `Some` can fail a call
mod probe; // a deserializer that discovers what a type's `Deserialize` expects
mod sample; // a dynamically typed value
mod sampler; // finds values that a type accepts
mod scalars; // the test values for each scalar type
pub(crate) mod text; // the data model of a schema, and its text format
mod tracer; // describes types by probing them
mod written; // discovers what a type's `Serialize` writes

use std::{env, fmt, fs, io::Write, path::Path, str::FromStr};

use self::{
    hidden::Notes,
    text::{Definition, FORMAT_2},
};
pub use self::{probe::Traced, text::SchemaError};
use crate::method::Signature;

/// The built-in method that returns the text of a server's schema.
pub const SCHEMA_METHOD: &str = "Rpc.Schema";

/// The environment variable that makes [`Schema::assert_compatible`] write the schema file instead of checking it.
const UPDATE: &str = "UPDATE_SCHEMA";

/// A description of a service trait's methods and types, like a protobuf descriptor. Use it to
/// [find breaking changes](crate::guide::versions) in a test. `Display` and `FromStr` convert it to and from text.
///
/// The library discovers the types by running their `Deserialize` and `Serialize` on sample values, so they need no other derive. That does
/// not reveal the structure of enums with `tag` or `untagged`, structs with `flatten`, `serde_json::Value`, or enums and flags that are
/// encoded as numbers or strings. A comparison reports such a type until you exempt it with [`allow_unchecked`](Self::allow_unchecked).
///
/// ```
/// use proconsul_rpc::{Result, Schema};
///
/// #[proconsul_rpc::service]
/// trait Shop {
///     async fn price(&self, item: String, currency: String) -> Result<u32>;
/// }
///
/// let released: Schema = "method Shop.Price\n  argument item string\n  reply u32".parse()?;
/// let changes = Schema::of::<ShopClient>().breaking_changes(&released);
/// assert_eq!(changes, ["Shop.Price: the new argument `currency` is not an `Option`"]);
/// # Result::<()>::Ok(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Schema {
    /// The methods, and then the structs and enums.
    definitions: Vec<Definition>,
    /// False if the schema was parsed from a file in the older format 1, which records neither what `Serialize` writes nor which values
    /// a type rejects.
    is_format_2: bool,
    unchecked: Vec<String>,
    /// The names of the Rust types in which a comparison of schemas cannot detect breaking changes, such as untagged enums. The text format
    /// omits them, so a parsed schema has none.
    notes: Notes,
}

/// A client that [`service`](crate::service) has generated, such as `GreeterClient`. It identifies the service in [`Schema::of`].
#[diagnostic::on_unimplemented(note = "for a trait `Greeter`, write `Schema::of::<GreeterClient>()`")]
pub trait ServiceClient {
    /// The signatures of the service's methods.
    #[doc(hidden)]
    const SIGNATURES: &'static [Signature];
}

impl Schema {
    /// Returns the schema of a service, given its generated client: `Schema::of::<GreeterClient>()`.
    pub fn of<C: ServiceClient>() -> Self {
        Self::of_methods(C::SIGNATURES)
    }

    pub(crate) fn of_methods(signatures: &[Signature]) -> Self {
        let (mut definitions, has_dialect) = tracer::describe(signatures);
        let notes = Notes::take_from(&mut definitions, has_dialect);
        Self { definitions, is_format_2: true, unchecked: Vec::new(), notes }
    }

    /// Exempts a field or a type whose compatibility cannot be checked, so that [`breaking_changes`](Self::breaking_changes) does not
    /// report it.
    ///
    /// `place` is either one field, argument or reply, such as `"Order.price"`, or a Rust type wherever it occurs, such as `"Decimal"`.
    /// The message that reports the problem shows which names you can pass.
    ///
    /// ```
    /// let schema: proconsul_rpc::Schema = "method Shop.Note\n  argument event any\n  reply unit".parse()?;
    /// assert_eq!(schema.breaking_changes(&schema).len(), 1);
    /// assert!(schema.clone().allow_unchecked("Shop.Note.event").breaking_changes(&schema).is_empty());
    /// # proconsul_rpc::Result::<()>::Ok(())
    /// ```
    #[must_use]
    pub fn allow_unchecked(mut self, place: impl Into<String>) -> Self {
        self.unchecked.push(place.into());
        self
    }

    /// Lists the changes since `earlier` that would break a client or a server of that version.
    ///
    /// The list also includes each field, argument or reply whose compatibility cannot be checked.
    pub fn breaking_changes(&self, earlier: &Self) -> Vec<String> {
        compare::breaking_changes(earlier, self)
    }

    /// Returns a warning for each `Option` that can hold a value like `Some(None)`, if sending such a value could fail the call.
    ///
    /// The affected values are those whose content serializes as null, such as `Some(None)` and `Some(())`. Between peers with this
    /// version of the library, they fail only in a call that also uses a type of `proconsul-msgpack`, such as `GoStr`. Use an enum
    /// instead of the `Option`, or [exempt](Self::allow_unchecked) the field.
    ///
    /// ```
    /// #[proconsul_rpc::service]
    /// trait Songs {
    ///     async fn set_year(&self, year: Option<Option<u32>>);
    /// }
    ///
    /// assert!(proconsul_rpc::Schema::of::<SongsClient>().warnings().is_empty());
    /// ```
    pub fn warnings(&self) -> Vec<String> {
        lossy::warnings(self)
    }

    /// Asserts that this schema is compatible with the schema in `file`. With the environment variable `UPDATE_SCHEMA=1`, it writes the
    /// file instead. It prints the [warnings](Self::warnings) in either case.
    ///
    /// ```no_run
    /// # #[proconsul_rpc::service] trait Shop { async fn open(&self) -> proconsul_rpc::Result<()>; }
    /// proconsul_rpc::Schema::of::<ShopClient>().assert_compatible("shop.schema");
    /// ```
    ///
    /// # Panics
    /// Panics if there are [breaking changes](Self::breaking_changes), or if the file cannot be read, parsed or written.
    #[track_caller]
    pub fn assert_compatible(&self, file: impl AsRef<Path>) {
        let file = file.as_ref();
        for warning in self.warnings() {
            // Write to stderr directly, because the test harness hides the output of `eprintln!` in a passing test. A warning that
            // cannot be written is no reason to fail the test.
            let _ = writeln!(std::io::stderr(), "warning: {}: {warning}", file.display());
        }
        if let Err(error) = self.check(file) {
            panic!(
                "{}: {error}\nTo write the file from the current code, run this test with {UPDATE}=1.",
                file.display()
            );
        }
    }

    fn check(&self, file: &Path) -> crate::Result<()> {
        if env::var_os(UPDATE).is_some_and(|value| value == "1") {
            return Ok(fs::write(file, self.to_string())?);
        }
        let changes = self.breaking_changes(&fs::read_to_string(file)?.parse()?);
        if changes.is_empty() {
            return Ok(());
        }
        Err(format!("these changes would break a peer:\n- {}", changes.join("\n- ")).into())
    }
}

/// Gives access to the definitions in a [`Schema`]. The command `proconsul rpc` uses it.
pub trait SchemaExt {
    /// Returns the methods, and then the structs and enums.
    fn definitions(&self) -> &[Definition];

    /// Returns the method, struct or enum with this name.
    fn find(&self, name: &str) -> Option<&Definition>;
}

impl SchemaExt for Schema {
    fn definitions(&self) -> &[Definition] {
        &self.definitions
    }

    fn find(&self, name: &str) -> Option<&Definition> {
        self.definitions.iter().find(|definition| definition.name == name)
    }
}

impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_format_2 {
            writeln!(f, "{FORMAT_2}")?;
        }
        self.definitions.iter().try_for_each(|definition| definition.fmt(f))
    }
}

impl FromStr for Schema {
    type Err = SchemaError;

    fn from_str(text: &str) -> Result<Self, SchemaError> {
        let is_format_2 = text.lines().any(|line| line.trim() == FORMAT_2);
        text::parse(text).map(|definitions| Self {
            definitions,
            is_format_2,
            unchecked: Vec::new(),
            notes: Notes::default(),
        })
    }
}
