// Plain words for the errors that a form can cause. The HTTP API has Consul's texts, some of which show Go's types and tokens.

const RULE_FORM = 'Write each rule like service "web" { policy = "read" }, or like operator = "read".';

/** What the parser of rules means by its terser messages. @type {[RegExp, string][]} */
const SYNTAX_FAULTS = [
  [/expected closing RBRACE/, "A closing brace is missing."],
  [/literal not terminated/, "A closing quote is missing."],
  [/illegal char/, "This character is not allowed here."],
  [/Unknown token/, "A value in double quotes is expected here."],
  [/\*ast\.|\b(IDENT|[LR]BRACE|[LR]BRACK|ASSIGN|EOF)\b/, "The rule has the wrong form."],
];

/** Shortens a duration as Go prints it: `24h0m0s` is `24h`. @param {string} text */
const duration = (text) => text.replace(/(?<=[hm])0m|(?<=m)0s/g, "");

/** Returns a field of a rule as Go prints it, with its quotes. @param {string} rule @param {string} name */
const fieldOf = (rule, name) => [...rule.matchAll(/(\w+):("(?:[^"\\]|\\.)*")/g)].find((it) => it[1].match(name))?.[2];

/** @param {string} block @param {string | undefined} isIntentions @param {string} rule A Go struct, or the level alone. */
function wrongLevel(block, isIntentions, rule) {
  const [label, field] = [fieldOf(rule, "."), isIntentions ? "intentions" : "policy"];
  const level = fieldOf(rule, isIntentions ? "^Intentions$" : "^Policy$") ?? rule;
  return `The rule ${label ? `${block} ${label}` : block} has ${level === '""' ? `no ${field}` : `the ${field} ${level}`}. `
    + `Choose read, ${/^key(_prefix)?$/.test(block) ? "list, " : ""}write or deny.`;
}

/** @param {string | undefined} line @param {string | undefined} column @param {string} detail */
function wrongSyntax(line, column, detail) {
  const fault = SYNTAX_FAULTS.find(([pattern]) => pattern.test(detail))?.[1];
  return `The rules cannot be read${line ? ` at line ${line}, column ${column}` : ""}. `
    + (fault ? `${fault} ${RULE_FORM}` : `${detail.replace(/^./, (first) => first.toUpperCase())}.`);
}

/** Each function gets the groups of its pattern. @type {[RegExp, (...groups: string[]) => string][]} */
const TRANSLATIONS = [
  [/^Invalid (\w+)( intentions)? policy: (.*)/s, wrongLevel],
  [/^Failed to parse ACL rules: (?:a part of them would be ignored\. )?(?:At (?:(\d+):(\d+)|-): )?(.*?)\.?$/s, wrongSyntax],
  [/^Token (?:decoding failed: time:|Expiration TTL)/, () =>
    "The lifetime must be a positive number with the unit s, m or h, such as 90m or 1h30m. Write a day as 24h."],
  [/^ExpirationTime cannot be less than (\S+)/, (least) => `A token must live for at least ${duration(least)}. Choose a longer lifetime.`],
  [/^ExpirationTime cannot be more than (\S+)/, (most) => `A token may live for at most ${duration(most)}. Choose a shorter lifetime.`],
  [/^failed acl (\w+) lookup: index error: /, (kind) => `This is not the ID of a ${kind}. Choose the ${kind} from its list.`],
  [/wildcard character '\*' cannot be used/, () => "A * cannot be a part of a name. Write the whole name, or * alone for all services."],
  [/^service (".*") has protocol (".*"), which is incompatible with L7/s, (name, protocol) =>
    `HTTP rules need an HTTP service, but ${name} has the protocol ${protocol}. Set its Protocol in a service-defaults entry, `
    + "or choose Allow or Deny."],
];

/** Returns the text of an error in plain words, or as it is if it needs no translation. @param {string} text */
export function inPlainWords(text) {
  const cause = text.replace(/^(rpc error making call: )+/, "");
  for (const [pattern, translate] of TRANSLATIONS) {
    const found = pattern.exec(cause);
    if (found) return translate(...found.slice(1));
  }
  return cause;
}
