// Create and update elements. Text is always inserted as text, never as markup.

const SVG = "http://www.w3.org/2000/svg";

export const byId = (id) => document.getElementById(id);

export function make(tag, attributes = {}, ...children) {
  return filled(document.createElement(tag), attributes, children);
}

export function draw(tag, attributes = {}, ...children) {
  return filled(document.createElementNS(SVG, tag), attributes, children);
}

// Change the node only if the text differs. Otherwise the page would flicker, and screen readers
// would read the text again.
export function setText(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

export function setData(node, name, value) {
  if (node.dataset[name] !== value) node.dataset[name] = value;
}

// Fill a definition list with pairs of a term and its value, such as [["up", "3 min"], …]. A pair
// whose value is null is left out. An optional third item sets the colour of the row.
export function setPairs(list, pairs) {
  const wanted = pairs.filter(([, value]) => value !== null);
  while (list.children.length > wanted.length) list.lastElementChild.remove();
  while (list.children.length < wanted.length) {
    list.append(make("div", {}, make("dt"), make("dd")));
  }
  wanted.forEach(([term, value, tone], place) => {
    const row = list.children[place];
    setText(row.firstElementChild, term);
    setText(row.lastElementChild, value);
    setData(row, "tone", tone ?? "");
  });
}

function filled(node, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name === "text") node.textContent = value;
    else node.setAttribute(name, value);
  }
  node.append(...children);
  return node;
}
