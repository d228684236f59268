//! Converts msgpack to compact JSON by a [`Plan`], in one pass.
//!
//! The wire has the fields of a structure sorted by key, and Go's JSON has them in the order of their declaration. So each field is
//! written as it comes, with a leading comma, and at the end of the structure these pieces are copied into their order. Copying JSON
//! costs far less than skipping over msgpack to find the fields first. Maps are sorted by key in the same way.
use std::ops::Range;

use proconsul_msgpack::{OneOf, Shaped, Time, from_slice};
use proconsul_structs::{GoDuration, service::ServicePort};

use crate::{
    EncodeError,
    plan::{Field, Plan, Structure},
    text,
    tokens::{Malformed, Token, Tokens},
};

type Written = Result<(), EncodeError>;

/// Nil on the wire. A field that a reply lacks is read from here, which gives its zero value.
pub(crate) const NIL: &[u8] = &[0xc0];

/// Nesting of a reply, at most. A reply wraps stored values, so it may be deeper than any request.
const DEPTH_MAX: u16 = 2 * proconsul_msgpack::DEPTH_MAX;

/// Marks a field that has not been seen, as opposed to one that was left out.
const UNSEEN: Range<usize> = usize::MAX..usize::MAX;

pub(crate) struct Transcoder<'a> {
    pub(crate) out: Vec<u8>,
    /// Kind of the config entries, where the reply names it apart from them.
    kind: Option<&'a [u8]>,
    never_nil: &'a [&'a str],
    /// Places in `out` of the fields of all open structures.
    pieces: Vec<Range<usize>>,
    scratch: Vec<u8>,
    depth: u16,
}

impl<'a> Transcoder<'a> {
    pub(crate) fn new(capacity: usize, kind: Option<&'a [u8]>, never_nil: &'a [&'a str]) -> Self {
        Self { out: Vec::with_capacity(capacity), kind, never_nil, pieces: Vec::new(), scratch: Vec::new(), depth: 0 }
    }

    /// As [`value`](Self::value), but a nil list or map is written as an empty one.
    pub(crate) fn value_or_empty(&mut self, plan: &Plan, from: &mut Tokens<'_>) -> Written {
        match (from.0.strip_prefix(NIL), plan.content()) {
            (Some(rest), empty @ (Plan::List(_) | Plan::Map(_))) => {
                from.0 = rest;
                self.value(empty, &mut Tokens(NIL))
            }
            _ => self.value(plan, from),
        }
    }

    pub(crate) fn value(&mut self, plan: &Plan, from: &mut Tokens<'_>) -> Written {
        let before = *from;
        match (plan, from.token()?) {
            (Plan::Text(_) | Plan::Any, Token::Raw(raw)) => text::string(&mut self.out, raw),
            (Plan::Int { .. } | Plan::Duration | Plan::Any, Token::Uint(number)) => {
                text::unsigned(&mut self.out, number)
            }
            (Plan::Int { .. } | Plan::Duration | Plan::Any, Token::Int(number)) => text::signed(&mut self.out, number),
            (Plan::Bool | Plan::Any, Token::Bool(truth)) => self.literal(if truth { "true" } else { "false" }),
            (Plan::Float { bits }, Token::Float(number)) => text::float(&mut self.out, number, *bits)?,
            (Plan::Float { bits }, Token::Uint(number)) => text::float(&mut self.out, number as f64, *bits)?,
            (Plan::Float { bits }, Token::Int(number)) => text::float(&mut self.out, number as f64, *bits)?,
            (Plan::Any, Token::Float(number)) => text::float(&mut self.out, number, 64)?,
            (Plan::Bytes, Token::Raw(raw)) => text::base64(&mut self.out, raw),
            (Plan::Time, Token::Raw(raw)) => self.time(Time::from_binary(raw).map_err(|_| Malformed)?),
            (Plan::Struct(structure), Token::Map(count)) => self.structure(structure, count, from)?,
            (Plan::List(item), Token::List(count)) => self.list(item, count, from)?,
            (Plan::Any, Token::List(count)) => self.list(plan, count, from)?,
            (Plan::Map(value) | Plan::Pairs(value), Token::Map(count)) => self.map(value, count, from)?,
            (Plan::Any, Token::Map(count)) => self.map(plan, count, from)?,
            (Plan::Nested(inner), Token::Raw(raw)) => self.value(inner, &mut Tokens(raw))?,
            (_, Token::Nil) => self.zero(plan)?,
            (Plan::Optional(inner), _) => {
                *from = before;
                self.value(inner, from)?;
            }
            (Plan::OneOf(of), _) => {
                *from = before;
                self.value(arm(of, self.kind, before).unwrap_or(&Plan::Any), from)?;
            }
            _ => return Err(Malformed.into()),
        }
        Ok(())
    }

    fn zero(&mut self, plan: &Plan) -> Written {
        match plan {
            Plan::Bool => self.literal("false"),
            Plan::Int { .. } | Plan::Float { .. } | Plan::Duration => self.literal("0"),
            Plan::Text(_) | Plan::Bytes => self.literal("\"\""),
            Plan::Time => self.time(Time::ZERO),
            Plan::List(_) => self.literal("[]"),
            // The only map by structures has a custom encoder in Go, which never writes null.
            Plan::Map(_) | Plan::Pairs(_) | Plan::Optional(Plan::Pairs(_)) => self.literal("{}"),
            Plan::Struct(structure) => self.structure(structure, 0, &mut Tokens(&[]))?,
            Plan::Nested(inner) => self.zero(inner)?,
            Plan::Any | Plan::Optional(_) | Plan::OneOf(_) | Plan::Sequence(..) => self.literal("null"),
        }
        Ok(())
    }

    fn literal(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }

    fn time(&mut self, time: Time) {
        text::string(&mut self.out, time.to_string().as_bytes());
    }

    fn descend(&mut self) -> Written {
        self.depth += 1;
        if self.depth > DEPTH_MAX { Err(Malformed.into()) } else { Ok(()) }
    }

    fn list(&mut self, item: &Plan, count: usize, from: &mut Tokens<'_>) -> Written {
        self.descend()?;
        self.out.push(b'[');
        for at in 0..count {
            if at > 0 {
                self.out.push(b',');
            }
            self.value(item, from)?;
        }
        self.out.push(b']');
        self.depth -= 1;
        Ok(())
    }

    fn map(&mut self, value: &Plan, count: usize, from: &mut Tokens<'_>) -> Written {
        self.descend()?;
        let (start, mut entries) = (self.out.len(), Vec::new());
        for _ in 0..count {
            let (key, entry_start) = (map_key(from)?, self.out.len());
            self.out.push(b',');
            text::string(&mut self.out, key);
            self.out.push(b':');
            self.value(value, from)?;
            entries.push((key, entry_start..self.out.len()));
        }
        // Go's servers send maps in random order. Of two entries with one key, the last counts.
        if !entries.is_sorted_by(|a, b| a.0 < b.0) {
            entries.reverse();
            entries.sort_by_key(|(key, _)| *key);
            entries.dedup_by_key(|(key, _)| *key);
            self.scratch.clear();
            entries.into_iter().for_each(|(_, entry)| self.scratch.extend_from_slice(&self.out[entry]));
            self.out.truncate(start);
            self.out.extend_from_slice(&self.scratch);
        }
        self.close_object(start);
        Ok(())
    }

    fn structure(&mut self, structure: &Structure, count: usize, from: &mut Tokens<'_>) -> Written {
        self.descend()?;
        let (start, base) = (self.out.len(), self.pieces.len());
        self.pieces.resize(base + structure.fields.len(), UNSEEN);
        let mut next = 0;
        let mut named_ports = None;
        for _ in 0..count {
            let key = from.raw()?;
            let is_next = structure.fields.get(next).is_some_and(|field| field.key.as_bytes() == key);
            let known = if is_next { Some(next) } else { structure.position(key) };
            let Some(at) = known else {
                let value = from.skip()?;
                if matches!((structure.name, key), ("NodeService", b"Ports") | ("ServiceNode", b"ServicePorts")) {
                    named_ports = Some((key, value));
                }
                continue;
            };
            self.pieces[base + at] = self.field(structure, &structure.fields[at], from)?;
            next = at + 1;
        }
        for &at in &structure.order {
            if self.pieces[base + at] == UNSEEN {
                self.pieces[base + at] = self.field(structure, &structure.fields[at], &mut Tokens(NIL))?;
            }
        }
        if let Some((key, value)) = named_ports {
            self.add_named_ports(structure, base, key, value)?;
        }
        self.scratch.clear();
        self.scratch.reserve(self.out.len() - start);
        if let Some(kind) = structure.kind {
            self.scratch.extend_from_slice(b",\"Kind\":");
            text::string(&mut self.scratch, kind.as_bytes());
        }
        for &at in &structure.order {
            let piece = self.pieces[base + at].clone();
            if !piece.is_empty() {
                self.scratch.extend_from_slice(&self.out[piece]);
            }
        }
        self.pieces.truncate(base);
        self.out.truncate(start);
        self.out.extend_from_slice(&self.scratch);
        self.close_object(start);
        Ok(())
    }

    /// Turns the leading comma of the members from `start` on into the opening brace.
    fn close_object(&mut self, start: usize) {
        match self.out.get_mut(start) {
            Some(comma) => *comma = b'{',
            None => self.out.push(b'{'),
        }
        self.out.push(b'}');
        self.depth -= 1;
    }

    /// Writes the named ports of Consul 1.22 after a service's single port, whose key is theirs without the `s`. A single port of 0 is
    /// replaced by their default, for the clients that know no other.
    #[cold]
    fn add_named_ports(&mut self, structure: &Structure, base: usize, key: &[u8], value: &[u8]) -> Written {
        let ports: Vec<ServicePort> = from_slice(value).unwrap_or_default();
        let single = key.strip_suffix(b"s").and_then(|key| structure.position(key));
        let Some((default, at)) = ports.iter().find(|port| port.default).zip(single) else { return Ok(()) };
        let (old, start) = (self.pieces[base + at].clone(), self.out.len());
        if old.is_empty() || self.out[old.clone()].ends_with(b":0") {
            self.out.extend_from_slice(&structure.fields[at].prefix);
            text::signed(&mut self.out, default.port);
        } else {
            self.out.extend_from_within(old);
        }
        self.out.push(b',');
        text::string(&mut self.out, key);
        self.out.push(b':');
        self.value(Plan::of(Vec::<ServicePort>::shape), &mut Tokens(value))?;
        self.pieces[base + at] = start..self.out.len();
        Ok(())
    }

    /// Writes `,"name":value` and returns its place, which is empty if the field is left out.
    #[inline]
    fn field(
        &mut self,
        structure: &Structure,
        field: &Field,
        from: &mut Tokens<'_>,
    ) -> Result<Range<usize>, EncodeError> {
        let (plan, start) = (field.plan(), self.out.len());
        if field.is_hidden || (field.omit_empty && is_empty(plan, *from)) || (field.is_first && is_zero(plan, *from)) {
            from.skip()?;
            return Ok(0..0);
        }
        self.out.extend_from_slice(&field.prefix);
        match plan {
            Plan::Duration if field.is_first => {
                let nanos = match from.token()? {
                    Token::Int(nanos) => nanos,
                    Token::Uint(nanos) => nanos.cast_signed(),
                    _ => return Err(Malformed.into()),
                };
                text::string(&mut self.out, GoDuration(nanos).to_string().as_bytes());
            }
            Plan::Optional(_) if from.0.starts_with(NIL) && self.is_never_nil(structure, field) => {
                self.value_or_empty(plan, from)?;
            }
            _ => self.value(plan, from)?,
        }
        Ok(start..self.out.len())
    }

    fn is_never_nil(&self, structure: &Structure, field: &Field) -> bool {
        let names_field =
            |name: &&str| name.strip_prefix(structure.name).and_then(|rest| rest.strip_prefix('.')) == Some(field.key);
        self.never_nil.iter().any(names_field)
    }
}

/// Returns true if `omitempty` leaves the next value out. It keeps every structure and time, and a pointer to a zero value.
#[inline]
fn is_empty(plan: &Plan, mut from: Tokens<'_>) -> bool {
    match (plan, from.token()) {
        (Plan::Struct(_) | Plan::Time, _) => false,
        (_, Ok(Token::Nil)) => true,
        (Plan::Optional(Plan::List(_) | Plan::Map(_) | Plan::Bytes), Ok(token)) => is_zero_token(token),
        (Plan::Optional(_) | Plan::Any, _) => false,
        (_, token) => token.is_ok_and(is_zero_token),
    }
}

#[inline]
fn is_zero_token(token: Token<'_>) -> bool {
    match token {
        Token::Nil | Token::Bool(false) | Token::Int(0) | Token::Uint(0) => true,
        Token::Raw([]) | Token::List(0) | Token::Map(0) => true,
        Token::Float(number) => number == 0.0,
        _ => false,
    }
}

/// Returns true if the next value is the zero time, a zero scalar, or a structure of zero scalars.
fn is_zero(plan: &Plan, mut from: Tokens<'_>) -> bool {
    match (plan, from.token()) {
        (Plan::Time, Ok(Token::Raw(raw))) => Time::from_binary(raw).is_ok_and(|time| time.is_zero()),
        (Plan::Struct(_), Ok(Token::Map(count))) => {
            (0..count).all(|_| from.raw().is_ok() && from.token().is_ok_and(is_zero_token))
        }
        (_, token) => token.is_ok_and(is_zero_token),
    }
}

/// Reads the key of a map's entry. A key that is a structure is a `ServiceName`, which Go writes as its name.
fn map_key<'a>(from: &mut Tokens<'a>) -> Result<&'a [u8], Malformed> {
    let start = *from;
    if let Ok(key) = from.raw() {
        return Ok(key);
    }
    *from = start;
    from.skip()?;
    start.find("Name")?.ok_or(Malformed)?.raw()
}

/// Returns the plan of the config entry that `entry` begins with; `None` if its kind is unknown.
fn arm(of: &OneOf, kind: Option<&[u8]>, mut entry: Tokens<'_>) -> Option<&'static Plan> {
    if let Ok(Token::Raw(nested)) = { entry }.token() {
        entry = Tokens(nested);
    }
    let own_kind = || entry.find(of.tag).ok()??.raw().ok();
    if let Some(kind) = kind.or_else(own_kind) {
        return of.arms.iter().find(|arm| arm.word.as_bytes() == kind).map(|arm| Plan::of(arm.shape));
    }
    // Three kinds have no field for their kind. Each of these kinds has a field that the other two lack.
    of.arms.iter().map(|arm| Plan::of(arm.shape)).find(|plan| match plan {
        Plan::Struct(structure) if structure.kind.is_some() => {
            structure.fields.iter().all(|field| matches!(entry.find(field.key), Ok(Some(_))))
        }
        _ => false,
    })
}
