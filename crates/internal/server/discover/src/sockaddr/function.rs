//! The functions of templates.
use crate::sockaddr::{
    InterfaceAddress, Machine, TemplateError,
    math::math,
    select::{partition, sort},
    value::Value,
};

type Addresses = Vec<InterfaceAddress>;
type Answer = Result<Value, TemplateError>;

/// A template function.
pub(crate) struct Function {
    /// Usage line, which begins with the name.
    usage: &'static str,
    arguments: Arguments,
    call: fn(&Machine, Vec<Value>) -> Answer,
}

/// Number of arguments that a function takes.
#[derive(Clone, Copy)]
enum Arguments {
    Exactly(usize),
    AtLeast(usize),
}

const fn function(usage: &'static str, count: usize, call: fn(&Machine, Vec<Value>) -> Answer) -> Function {
    Function { usage, arguments: Arguments::Exactly(count), call }
}

const fn variadic(usage: &'static str, least: usize, call: fn(&Machine, Vec<Value>) -> Answer) -> Function {
    Function { usage, arguments: Arguments::AtLeast(least), call }
}

/// Every function.
const FUNCTIONS: &[Function] = &[
    function("GetAllInterfaces", 0, |on, _| Ok(Value::Addresses(on.addresses.clone()))),
    function("GetDefaultInterfaces", 0, |on, _| default_interfaces(on)),
    function("GetPrivateInterfaces", 0, |on, _| of_all(on, true).map(Value::Addresses)),
    function("GetPublicInterfaces", 0, |on, _| of_all(on, false).map(Value::Addresses)),
    function("GetPrivateIP", 0, |on, _| of_all(on, true).map(first)),
    function("GetPublicIP", 0, |on, _| of_all(on, false).map(first)),
    function("GetPrivateIPs", 0, |on, _| {
        let private = partition("rfc", "6890", &sort("type,size", on.addresses.clone(), None)?)?.0;
        let (_, forwarded) = partition("rfc", "4294967295", &private)?;
        Ok(joined(&forwarded))
    }),
    function("GetPublicIPs", 0, |on, _| {
        Ok(joined(&partition("rfc", "6890", &sort("type,size", on.addresses.clone(), None)?)?.1))
    }),
    function("GetInterfaceIP \"NAME\"", 1, |on, given| {
        let named = of_interface(on, given)?;
        Ok(first(sort("type,size", partition("flags", "forwardable", &named)?.0, None)?))
    }),
    function("GetInterfaceIPs \"NAME\"", 1, |on, given| {
        Ok(joined(&sort("type,size", of_interface(on, given)?, None)?))
    }),
    function("include \"BY\" \"WHAT\" ADDRESSES", 3, |_, given| {
        let [by, what, all] = three(given)?;
        Ok(Value::Addresses(partition(&by.text()?, &what.text()?, &all.addresses()?)?.0))
    }),
    function("exclude \"BY\" \"WHAT\" ADDRESSES", 3, |_, given| {
        let [by, what, all] = three(given)?;
        Ok(Value::Addresses(partition(&by.text()?, &what.text()?, &all.addresses()?)?.1))
    }),
    function("sort \"BY\" ADDRESSES", 2, |on, given| {
        let [by, all] = two(given)?;
        Ok(Value::Addresses(sort(&by.text()?, all.addresses()?, on.default_interface.as_deref())?))
    }),
    function("limit COUNT ADDRESSES", 2, |_, given| {
        let [count, all] = two(given)?;
        let (count, mut all) = (count.int()?, all.addresses()?);
        let count = usize::try_from(count).map_err(|_| TemplateError::failed(format!("limit cannot be {count}")))?;
        all.truncate(count);
        Ok(Value::Addresses(all))
    }),
    function("offset COUNT ADDRESSES", 2, |_, given| {
        let [count, all] = two(given)?;
        offset(count.int()?, all.addresses()?)
    }),
    function("unique \"BY\" ADDRESSES", 2, |_, given| {
        let [by, all] = two(given)?;
        unique(&by.text()?, all.addresses()?)
    }),
    function("math \"OPERATION\" \"VALUE\" ADDRESSES", 3, |_, given| {
        let [operation, value, all] = three(given)?;
        let (operation, value) = (operation.text()?, value.text()?);
        all.addresses()?.iter().map(|one| math(&operation, &value, one)).collect::<Result<_, _>>().map(Value::Addresses)
    }),
    function("attr \"NAME\" ADDRESSES", 2, |_, given| {
        let [name, of] = two(given)?;
        let name = name.text()?.to_ascii_lowercase();
        let one = if let Value::Address(one) = of { Some(one) } else { of.addresses()?.into_iter().next() };
        one.map_or(Ok(String::new()), |one| one.attribute(&name)).map(Value::Text)
    }),
    function("join \"NAME\" \"BETWEEN\" ADDRESSES", 3, |_, given| {
        let [name, between, all] = three(given)?;
        let (name, between) = (name.text()?.to_ascii_lowercase(), between.text()?);
        let all: Vec<String> = all.addresses()?.iter().map(|one| one.attribute(&name)).collect::<Result<_, _>>()?;
        Ok(Value::Text(all.join(&between)))
    }),
    // The built-in functions of Go that such templates use.
    function("len VALUE", 1, |_, mut given| {
        let length = match given.pop() {
            Some(Value::Addresses(all)) => all.len(),
            Some(Value::Text(text)) => text.len(),
            _ => return Err(TemplateError::failed("len is for lists and texts")),
        };
        Ok(Value::Int(i64::try_from(length).unwrap_or(i64::MAX)))
    }),
    function("not VALUE", 1, |_, given| Ok(Value::Bool(!given.iter().any(Value::is_truthy)))),
    variadic("and VALUE…", 1, |_, given| Ok(chosen(given, false))),
    variadic("or VALUE…", 1, |_, given| Ok(chosen(given, true))),
    variadic("eq VALUE VALUE…", 2, |_, given| {
        given[1..].iter().try_fold(false, |same, one| Ok(same | compare(&given[0], one)?.is_eq())).map(Value::Bool)
    }),
    function("ne VALUE VALUE", 2, |_, given| Ok(Value::Bool(compare(&given[0], &given[1])?.is_ne()))),
    function("lt VALUE VALUE", 2, |_, given| Ok(Value::Bool(compare(&given[0], &given[1])?.is_lt()))),
    function("le VALUE VALUE", 2, |_, given| Ok(Value::Bool(compare(&given[0], &given[1])?.is_le()))),
    function("gt VALUE VALUE", 2, |_, given| Ok(Value::Bool(compare(&given[0], &given[1])?.is_gt()))),
    function("ge VALUE VALUE", 2, |_, given| Ok(Value::Bool(compare(&given[0], &given[1])?.is_ge()))),
    variadic("print VALUE…", 0, |_, given| Ok(print(&given))),
    variadic("printf \"FORMAT\" VALUE…", 1, |_, given| printf(given)),
];

impl Function {
    pub(crate) fn named(name: &str) -> Option<&'static Self> {
        FUNCTIONS.iter().find(|function| function.name() == name)
    }

    fn name(&self) -> &'static str {
        self.usage.split(' ').next().unwrap_or_default()
    }

    pub(crate) fn call(&self, on: &Machine, given: Vec<Value>) -> Answer {
        let fits = match self.arguments {
            Arguments::Exactly(count) => given.len() == count,
            Arguments::AtLeast(count) => given.len() >= count,
        };
        if !fits {
            let text = format!("{} has {} arguments here; it is written {}", self.name(), given.len(), self.usage);
            return Err(TemplateError::failed(text));
        }
        (self.call)(on, given)
    }
}

/// The arguments, whose number has been checked.
fn two(given: Vec<Value>) -> Result<[Value; 2], TemplateError> {
    given.try_into().map_err(|_| TemplateError::failed("two arguments are needed"))
}

fn three(given: Vec<Value>) -> Result<[Value; 3], TemplateError> {
    given.try_into().map_err(|_| TemplateError::failed("three arguments are needed"))
}

fn default_interfaces(on: &Machine) -> Answer {
    let Some(name) = &on.default_interface else {
        return Err(TemplateError::failed("this machine has no default route, so there is no interface of it"));
    };
    Ok(Value::Addresses(on.addresses.iter().filter(|one| *one.name == **name).cloned().collect()))
}

/// Forwardable addresses of enabled interfaces, either private or public. Addresses on the default route come first, then IPv4.
fn of_all(on: &Machine, private: bool) -> Result<Addresses, TemplateError> {
    let (forwarded, _) = partition("flags", "forwardable", &on.addresses)?;
    let (up, _) = partition("flags", "up", &forwarded)?;
    let (these, others) = partition("rfc", "6890", &sort("default,type,size", up, on.default_interface.as_deref())?)?;
    Ok(if private { these } else { others })
}

fn of_interface(on: &Machine, given: Vec<Value>) -> Result<Addresses, TemplateError> {
    let name = given.into_iter().next().map_or(Ok(String::new()), Value::text)?;
    Ok(partition("name", &name, &on.addresses)?.0)
}

fn first(all: Addresses) -> Value {
    Value::Text(all.first().map_or_else(String::new, |one| one.ip().to_string()))
}

fn joined(all: &[InterfaceAddress]) -> Value {
    Value::Text(all.iter().map(|one| one.ip().to_string()).collect::<Vec<_>>().join(" "))
}

fn offset(count: i64, mut all: Addresses) -> Answer {
    let skipped = usize::try_from(count.unsigned_abs())
        .ok()
        .filter(|skipped| *skipped <= all.len())
        .ok_or_else(|| TemplateError::failed(format!("offset {count} is beyond the end of {} addresses", all.len())))?;
    let from = if count < 0 { all.len() - skipped } else { skipped };
    Ok(Value::Addresses(all.split_off(from)))
}

/// Removes each address that equals the previous address in `by`.
fn unique(by: &str, mut all: Addresses) -> Answer {
    match by.to_ascii_lowercase().as_str() {
        "address" => all.dedup_by(|a, b| a.network == b.network),
        "name" => all.dedup_by(|a, b| a.name == b.name),
        _ => return Err(TemplateError::failed(format!("unique knows address and name, and not {by:?}"))),
    }
    Ok(Value::Addresses(all))
}

/// The first value whose truth is `truthy`; the last one if there is none.
fn chosen(mut given: Vec<Value>, truthy: bool) -> Value {
    let at = given.iter().position(|one| one.is_truthy() == truthy).unwrap_or(given.len() - 1);
    given.swap_remove(at)
}

fn compare(a: &Value, b: &Value) -> Result<std::cmp::Ordering, TemplateError> {
    match (a, b) {
        (Value::Int(a), Value::Int(b)) => Ok(a.cmp(b)),
        (Value::Text(a), Value::Text(b)) => Ok(a.cmp(b)),
        (Value::Bool(a), Value::Bool(b)) => Ok(a.cmp(b)),
        _ => Err(TemplateError::failed(format!("{} and {} cannot be compared", a.kind_name(), b.kind_name()))),
    }
}

/// Go's `print`: writes a blank between two arguments if neither is a text.
fn print(given: &[Value]) -> Value {
    let mut text = String::new();
    for (at, value) in given.iter().enumerate() {
        let is_text = |value: &Value| matches!(value, Value::Text(_));
        if at > 0 && !is_text(value) && !is_text(&given[at - 1]) {
            text.push(' ');
        }
        text += &value.to_string();
    }
    Value::Text(text)
}

/// Go's `printf`, with `%s`, `%v`, `%d`, `%q` and `%%`.
fn printf(given: Vec<Value>) -> Answer {
    let mut given = given.into_iter();
    let format = given.next().map_or(Ok(String::new()), Value::text)?;
    let mut text = String::new();
    let mut letters = format.chars();
    while let Some(letter) = letters.next() {
        match (letter, if letter == '%' { letters.next() } else { None }) {
            ('%', Some('%')) => text.push('%'),
            ('%', Some(verb @ ('s' | 'v' | 'd' | 'q'))) => {
                let value = given
                    .next()
                    .ok_or_else(|| TemplateError::failed(format!("{format:?} has more verbs than values")))?;
                text += &if verb == 'q' { format!("{:?}", value.to_string()) } else { value.to_string() };
            }
            ('%', _) => return Err(TemplateError::failed(format!("{format:?} has a verb besides %s, %v, %d and %q"))),
            _ => text.push(letter),
        }
    }
    if given.next().is_some() {
        return Err(TemplateError::failed(format!("{format:?} has fewer verbs than values")));
    }
    Ok(Value::Text(text))
}
