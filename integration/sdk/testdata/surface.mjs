// Prints the public surface of the JavaScript client, in the format of internal/testutil/released. Parameters and
// options come from the declarations, and classes and methods also from the running code.
import { readFileSync } from "node:fs";

const folder = new URL("../../../sdk/javascript/", import.meta.url);
const read = (file) => readFileSync(new URL(file, folder), "utf8");
const listing = (subject, names) => console.log(`${subject}: ${[...names].sort().join(" ") || "-"}`);

/** Splits text at each separator that is outside all brackets. */
function split(text, separator) {
  const parts = [""];
  let depth = 0;
  for (const c of text) {
    depth += "([{<".includes(c) - ")]}>".includes(c);
    if (c === separator && depth === 0) parts.push("");
    else parts[parts.length - 1] += c;
  }
  return parts.map((part) => part.trim()).filter(Boolean);
}

function parseField(text) {
  const [, name, optional, type] = text.match(/^(?:readonly )?(\w+)(\??): (.*)$/);
  return { name, optional, type };
}

/** Lists the alternatives of a type, and the options that it adds to a named one. */
function describeType(subject, type) {
  const [named, inline] = split(type, "&");
  listing(`${subject} type has`, split(named, "|").map((one) => one.replaceAll(" ", "")));
  if (inline) describeMembers(subject, split(inline.slice(1, -1), ";"));
}

function describeMethod(subject, parameters, result) {
  const all = split(parameters, ",").map(parseField);
  listing(`${subject} needs`, all.filter((p) => !p.optional).map((p) => p.name));
  if (result) console.log(`${subject} returns: ${result}`);

  all.forEach(({ name, type }, index) => {
    console.log(`${subject} argument ${index + 1}: ${name}`);
    describeType(`${subject} ${name}`, type);
  });
}

function describeMembers(subject, members) {
  const required = [];
  for (const member of members) {
    const method = member.match(/^(static )?(\w+)\((.*)\)(?:: (.*))?$/);
    if (method) {
      describeMethod(`${method[1] ?? ""}${subject}.${method[2]}()`, method[3], method[4]);
      continue;
    }

    const { name, optional, type } = parseField(member);
    describeType(`${subject}.${name}`, type);
    if (!optional) required.push(name);
  }

  // Callers write settings and options, and read everything else.
  listing(`${subject} ${/Settings|options$/i.test(subject) ? "needs" : "always has"}`, required);
}

const manifest = JSON.parse(read("package.json"));
console.log(`package name: ${manifest.name}`);
console.log(`package needs Node: ${manifest.engines.node}`);

const exported = await import(new URL(manifest.exports.default, folder));
listing("module has", Object.keys(exported));
for (const [name, cls] of Object.entries(exported)) {
  listing(`class ${name} has`, Object.getOwnPropertyNames(cls.prototype));
  listing(`static class ${name} has`, Object.getOwnPropertyNames(cls).filter((key) => typeof cls[key] === "function"));
}

const declarations = read(manifest.types).replace(/\/\*[^]*?\*\/|\/\/.*/g, "").replace(/\s+/g, " ");
for (const declaration of declarations.split("export ").slice(1)) {
  const alias = declaration.match(/^type (\w+) = (.*); $/);
  if (alias) {
    describeType(alias[1], alias[2]);
    continue;
  }

  const [, kind, name, base, body] = declaration.match(/^(\w+) (\w+)(?:<.*?>)?(?: extends (\w+))? \{(.*)\} $/);
  console.log(`${kind} ${name} is declared`);
  if (base) console.log(`${name} extends: ${base}`);
  describeMembers(name, split(body, ";"));
}
