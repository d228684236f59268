//! Finds the facts that a gRPC method still lacks: in its `.proto` file, and in the table `DUTIES` of its crate.
use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result};
use prost_reflect::MethodDescriptor;
use syn::{Expr, ExprLit, Item, Lit};

use super::{
    Crate,
    methods::{RATE, meaning, rate},
};

/// The rows of a crate's `DUTIES`.
pub(super) struct Duties {
    /// The table's file, relative to the workspace.
    file: String,
    by_method: BTreeMap<String, Duty>,
}

/// What a row of `DUTIES` states.
#[derive(Clone, Copy, Default)]
struct Duty {
    has_listener: bool,
    has_permission: bool,
}

impl Duties {
    pub(super) fn read(root: &Path, crate_: &Crate) -> Result<Self> {
        let file = format!("{}/src/methods.rs", crate_.dir);
        let source = fs::read_to_string(root.join(&file)).with_context(|| file.clone())?;
        let items = syn::parse_file(&source).with_context(|| file.clone())?.items;
        let table = items.iter().find_map(|item| match item {
            Item::Const(table) if table.ident == "DUTIES" => elements(&table.expr),
            _ => None,
        });
        let rows = table.with_context(|| format!("{file} has no table DUTIES"))?;
        Ok(Self { by_method: rows.into_iter().filter_map(duty).collect(), file })
    }

    /// Describes all that a method lacks, with the text to add. Returns `None` if its facts are complete.
    pub(super) fn missing_facts(&self, method: &MethodDescriptor) -> Option<String> {
        let (name, table, proto) = (method.full_name(), &self.file, method.parent_file());
        let duty = self.by_method.get(name).copied().unwrap_or_default();
        let mut facts = Vec::new();
        if meaning(method).is_empty() {
            facts.push(format!("a description. Write a comment above the method in {}.", proto.name()));
        }
        if let Err(reason) = rate(method) {
            facts.push(format!(
                "a class for the rate limiter ({reason}). Import \"annotations/ratelimit/ratelimit.proto\" in {}, and give the \
                 method this option, with READ, WRITE or EXEMPT:\n      option ({RATE}) = {{operation_type: OPERATION_TYPE_READ}};",
                proto.name()
            ));
        }
        if !duty.has_listener {
            facts.push(format!(
                "a listener: Internal is the server port, and External the gRPC ports. Add this row to DUTIES in {table}, \
                 with `.leader(Operation::Write)` if the leader must handle the call:\n      GrpcDuty::new({name:?}, &[Internal])"
            ));
        }
        if !duty.has_permission {
            facts.push(format!(
                "a permission. End its row in {table} with the ACL checks that its handler makes, or with `.acl(&[])` for \
                 none:\n      .acl(&[\"OperatorReadAllowed\"]),"
            ));
        }
        (!facts.is_empty()).then(|| format!("{name} lacks:\n  - {}", facts.join("\n  - ")))
    }
}

/// Returns the elements of `&[…]`.
fn elements(slice: &Expr) -> Option<Vec<&Expr>> {
    match slice {
        Expr::Reference(reference) => elements(&reference.expr),
        Expr::Array(array) => Some(array.elems.iter().collect()),
        _ => None,
    }
}

/// Reads `GrpcDuty::new("NAME", LISTENERS)` and the calls that are chained to it.
fn duty(row: &Expr) -> Option<(String, Duty)> {
    match row {
        Expr::MethodCall(call) => {
            let (name, so_far) = duty(&call.receiver)?;
            Some((name, Duty { has_permission: so_far.has_permission || call.method == "acl", ..so_far }))
        }
        Expr::Call(new) => {
            let Expr::Lit(ExprLit { lit: Lit::Str(name), .. }) = new.args.first()? else { return None };
            let has_listener = elements(new.args.last()?).is_none_or(|listeners| !listeners.is_empty());
            Some((name.value(), Duty { has_listener, has_permission: false }))
        }
        _ => None,
    }
}
