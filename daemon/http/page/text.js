// Formats figures, and builds elements. Strings only ever become text nodes.

const SVG = "http://www.w3.org/2000/svg";

function build(node, attributes, children) {
  for (const [name, value] of Object.entries(attributes))
    node.setAttribute(name, value);
  node.append(...children.filter(child => child || child === 0));
  return node;
}

export const html = (tag, classes, ...children) =>
  build(document.createElement(tag), classes ? {class: classes} : {}, children);

export const svg = (tag, attributes, ...children) =>
  build(document.createElementNS(SVG, tag), attributes, children);

// Gives NODE these children. Unchanged ones stay, and with them the reader's selection.
export function fill(node, ...children) {
  const wanted = [...html("div", "", ...children).childNodes];

  wanted.forEach((child, i) => {
    const present = node.childNodes[i];
    if (!present)
      node.append(child);
    else if (present.cloneNode().isEqualNode(child.cloneNode()))
      fill(present, ...child.childNodes);
    else
      present.replaceWith(child);
  });
  while (node.childNodes.length > wanted.length)
    node.lastChild.remove();
}

// A text that a user chose. Control characters could hide or reorder it, so they are spelled out.
export function name(text) {
  const spell = character => `\\u{${character.codePointAt(0).toString(16)}}`;
  return html("bdi", "name", text.replace(/[\p{Cc}\p{Bidi_Control}\u2028\u2029]/gu, spell));
}

const round = value => String(Number(value.toFixed(value < 100 ? 1 : 0)));

export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let unit = 0;

  for (; bytes >= 1024 && unit < units.length - 1; unit++)
    bytes /= 1024;
  return `${unit ? round(bytes) : Math.round(bytes)} ${units[unit]}`;
}

export const rate = bytes => `${size(bytes)}/s`;

export function latency(seconds) {
  if (seconds >= 1)
    return `${round(seconds)} s`;
  return seconds >= 0.001 ? `${round(seconds * 1e3)} ms` : `${Math.round(seconds * 1e6)} µs`;
}

export function duration(seconds) {
  const whole = Math.floor(Math.max(seconds, 0));

  if (whole < 60)
    return `${whole} s`;
  if (whole < 3600)
    return `${Math.floor(whole / 60)} min`;
  if (whole < 86400)
    return `${Math.floor(whole / 3600)} h ${Math.floor(whole / 60) % 60} min`;
  return `${Math.floor(whole / 86400)} d ${Math.floor(whole / 3600) % 24} h`;
}

export const count = (number, noun) =>
  `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;

export const clock = ms => new Date(ms).toLocaleTimeString("en-GB");

// How long before NOW_MS a time was. The exact time is its tooltip.
export function ago(ms, now_ms) {
  const node = html("time", "", `${duration((now_ms - ms) / 1000)} ago`);
  node.title = new Date(ms).toLocaleString();
  return node;
}

// COLUMNS are pairs of a heading and a class; each row has a cell for each.
export function table(columns, rows) {
  const row = (tag, cells) =>
    html("tr", "", ...cells.map((cell, i) => html(tag, columns[i][1], ...[cell].flat())));
  return html("table", "", html("thead", "", row("th", columns.map(column => column[0]))),
    html("tbody", "", ...rows.map(cells => row("td", cells))));
}
