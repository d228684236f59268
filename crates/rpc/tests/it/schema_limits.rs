//! The comparison of schemas reports what it cannot prove.
use bytesize::ByteSize;
use proconsul_rpc::{Schema, ServiceClient};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Declares a version of a service that returns a `Record`.
macro_rules! version {
    ($name:ident { $($item:item)* }) => {
        mod $name {
            use super::*;

            $($item)*

            #[proconsul_rpc::service]
            pub(super) trait Store {
                async fn load(&self) -> Record;
            }
        }
    };
}

fn report<Old: ServiceClient>(new: Schema) -> String {
    new.breaking_changes(&Schema::of::<Old>().to_string().parse().unwrap()).join("\n")
}

macro_rules! report {
    ($old:ident to $new:ident $(allowing $($allowed:literal),*)?) => {
        report::<$old::StoreClient>(Schema::of::<$new::StoreClient>() $($(.allow_unchecked($allowed))*)?)
    };
}

fn port<const PORT: u16>() -> u16 {
    PORT
}

fn is_port<const PORT: u16>(port: &u16) -> bool {
    *port == PORT
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[test]
fn a_skipped_default_that_no_sample_shows_is_reported() {
    version!(unusual {
        #[derive(Serialize, Deserialize)]
        pub(super) struct Record {
            #[serde(default = "port::<8080>", skip_serializing_if = "is_port::<8080>")]
            port: u16,
        }
    });
    version!(range {
        #[derive(Serialize, Deserialize)]
        pub(super) struct Record {
            #[serde(default = "port::<80>", skip_serializing_if = "is_low")]
            port: u16,
        }
        fn is_low(port: &u16) -> bool {
            *port < 1024
        }
    });
    for report in [report!(unusual to unusual), report!(range to range)] {
        assert!(report.starts_with("Record.port: changes cannot be found, because the field is skipped"), "{report}");
    }
    assert_eq!(report!(unusual to unusual allowing "Record.port"), "");
}

#[test]
fn a_changed_default_within_a_skipped_struct_is_reported() {
    macro_rules! with_port {
        ($name:ident, $port:literal $(, $other:ident)?) => {
            version!($name {
                #[derive(Serialize, Deserialize)]
                pub(super) struct Record {
                    #[serde(default, skip_serializing_if = "is_default")]
                    listener: Listener,
                }
                #[derive(PartialEq, Serialize, Deserialize)]
                #[serde(default)]
                struct Listener {
                    port: u16,
                    $($other: u8,)?
                }
                impl Default for Listener {
                    fn default() -> Self {
                        Self { port: $port, $($other: 0)? }
                    }
                }
            });
        };
    }
    with_port!(old, 8080, backlog);
    with_port!(new, 8443, backlog);
    with_port!(alone, 8080);
    with_port!(zero, 0);
    assert!(report!(alone to alone).starts_with("Listener.port: changes cannot be found"));
    assert_eq!(report!(zero to zero), "");
    assert_eq!(report!(old to old), "");
    assert!(report!(old to new).contains("`listener` is skipped for a value that a peer does not have"));
}

#[test]
fn strings_that_stand_for_flags_or_variants_are_reported() {
    version!(names {
        #[derive(Serialize, Deserialize)]
        pub(super) struct Record {
            access: Access,
            state: State,
        }
        /// Reads as a type of `bitflags` does.
        #[derive(Serialize, Deserialize)]
        #[serde(try_from = "String")]
        struct Access(String);
        impl TryFrom<String> for Access {
            type Error = &'static str;
            fn try_from(text: String) -> Result<Self, Self::Error> {
                if ["", "READ"].contains(&&*text) { Ok(Self(text)) } else { Err("no such flag") }
            }
        }
        #[derive(Serialize, Deserialize)]
        #[serde(from = "String")]
        struct State(String);
        impl From<String> for State {
            fn from(text: String) -> Self {
                Self(if text == "open" { text } else { "unknown".into() })
            }
        }
    });
    assert!(report!(names to names allowing "State").starts_with("Record.access: changes cannot be found"));
    assert!(report!(names to names allowing "Access").starts_with("Record.state: changes cannot be found"));
    assert_eq!(report!(names to names allowing "Access", "State"), "");
}

#[test]
fn one_allowance_covers_a_type_wherever_it_occurs_and_no_other_type() {
    version!(sizes {
        #[derive(Serialize, Deserialize)]
        pub(super) struct Record {
            used: ByteSize,
            limit: Option<ByteSize>,
            by_user: std::collections::BTreeMap<String, Vec<ByteSize>>,
            labelled: (ByteSize, Value),
            last: Option<Box<Event>>,
        }
        #[derive(Serialize, Deserialize)]
        #[serde(tag = "type")]
        enum Event {
            Made,
        }
    });
    assert_eq!(report!(sizes to sizes).matches(r#"`.allow_unchecked("ByteSize")` for the type"#).count(), 4);
    let rest = report!(sizes to sizes allowing "bytesize::ByteSize", "Event");
    assert!(rest.starts_with("Record.labelled: ") && rest.contains(r#"("Value")"#) && !rest.contains('\n'), "{rest}");
    assert_eq!(report!(sizes to sizes allowing "ByteSize", "Event", "Value"), "");
}

#[test]
fn a_field_that_is_renamed_and_widened_is_reported_and_an_unrelated_one_can_be_allowed() {
    version!(old {
        #[derive(Serialize, Deserialize)]
        pub(super) struct Record { days: Option<u8> }
    });
    version!(new {
        #[derive(Serialize, Deserialize)]
        pub(super) struct Record { hours: Option<u32> }
    });
    assert_eq!(report!(old to new), "Record: the field `days` seems renamed to `hours`");
    assert_eq!(report!(old to new allowing "Record.days to hours"), "");
}

#[test]
fn an_option_whose_some_can_fail_a_call_has_a_warning_and_its_file_still_passes() {
    version!(compact {
        #[derive(Serialize, Deserialize)]
        pub(super) struct Record {
            year: Option<Option<u32>>,
        }
    });
    assert_eq!(Schema::of::<compact::StoreClient>().warnings(), [""; 0]);
    version!(updates {
        #[derive(Serialize, Deserialize)]
        pub(super) struct Record {
            year: Option<Option<u32>>,
            marks: Vec<Option<()>>,
            extra: Option<Value>,
            names: Option<Vec<Option<proconsul_msgpack::GoStr>>>,
        }
    });
    let schema = Schema::of::<updates::StoreClient>();
    let places =
        |schema: &Schema| Vec::from_iter(schema.warnings().iter().map(|it| it[..it.find(':').unwrap()].to_owned()));
    assert_eq!(places(&schema), ["Record.year", "Record.marks", "Record.extra"]);
    assert_eq!(places(&schema.allow_unchecked("Record.marks")), ["Record.year", "Record.extra"]);
    assert_eq!(report!(updates to updates allowing "Value", "GoStr"), "");
}
