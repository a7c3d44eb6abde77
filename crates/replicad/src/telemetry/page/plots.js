// Line plots in SVG, and the formats of their numbers.

/**
 * @typedef {object} Plot
 * @property {string} title
 * @property {(value: number) => string} format
 * @property {number} base The factor between two units, such as 1024 for bytes.
 * @property {number} least The lowest value at the top of the axis.
 *
 * @typedef {object} Point
 * @property {number} time In milliseconds.
 * @property {number | null} value A missing value interrupts the line.
 */

const [WIDTH, HEIGHT, LEFT, TOP, BOTTOM] = [360, 140, 62, 10, 120];

/** The Okabe-Ito colours, which readers with colour blindness can tell apart. */
const COLOURS = ["#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00", "#999999"];

/** @param {number} node */
export const colourOf = (node) => COLOURS[(node - 1) % COLOURS.length];

/** @param {number} value */
export const count = (value) => value.toLocaleString("en-US", { maximumFractionDigits: 1 });

/** @param {number} value */
export function bytes(value) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1);
  return `${count(value / 1024 ** power)} ${units[power]}`;
}

/** @param {number} seconds */
export function duration(seconds) {
  if (seconds < 1) return `${count(seconds * 1000)} ms`;
  if (seconds < 120) return `${count(seconds)} s`;
  if (seconds < 2 * 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 48 * 3600) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} days`;
}

/**
 * @param {string} name
 * @param {Record<string, string | number>} attributes
 */
function shape(name, attributes, text = "") {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, String(value));
  element.textContent = text;
  return element;
}

/**
 * Returns the first round number that is not below `value`.
 * @param {number} value
 * @param {number} base
 */
function roundUp(value, base) {
  const unit = base ** Math.floor(Math.log(value) / Math.log(base));
  const power = unit * 10 ** Math.floor(Math.log10(value / unit));
  return power * ([1, 2, 4, 6, 8].find((factor) => factor * power >= value) ?? 10);
}

/**
 * Draws one line per node, for the `span` milliseconds before `now`.
 * @param {Plot} plot
 * @param {Map<number, Point[]>} lines
 * @param {number} now
 * @param {number} span
 */
export function draw(plot, lines, now, span) {
  const values = [...lines.values()].flat().map((point) => point.value ?? 0);
  const top = roundUp(values.reduce((a, b) => Math.max(a, b), plot.least), plot.base);
  const x = (/** @type {number} */ time) => WIDTH - 2 - ((now - time) / span) * (WIDTH - 2 - LEFT);
  const y = (/** @type {number} */ value) => BOTTOM - (value / top) * (BOTTOM - TOP);
  const svg = shape("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, role: "img", "aria-label": plot.title });
  for (const value of [0, top / 2, top]) {
    svg.append(
      shape("line", { x1: LEFT, x2: WIDTH, y1: y(value), y2: y(value) }),
      shape("text", { x: LEFT - 6, y: y(value) + 4, "text-anchor": "end" }, value ? plot.format(value) : "0"),
    );
  }
  svg.append(
    shape("text", { x: LEFT, y: HEIGHT - 4 }, `${duration(span / 1000)} ago`),
    shape("text", { x: WIDTH, y: HEIGHT - 4, "text-anchor": "end" }, "now"),
  );
  for (const [node, points] of lines) {
    const steps = points.map(({ time, value }, at) => {
      if (value === null) return "";
      // "h0" makes a point without neighbours visible.
      const place = `${x(time).toFixed(1)} ${y(value).toFixed(1)}`;
      return (points[at - 1]?.value ?? null) === null ? `M${place}h0` : `L${place}`;
    });
    const path = shape("path", { d: steps.join(""), stroke: colourOf(node) });
    path.append(shape("title", {}, `node ${node}`));
    svg.append(path);
  }
  const [figure, caption] = [document.createElement("figure"), document.createElement("figcaption")];
  caption.textContent = plot.title;
  figure.append(caption, svg);
  return figure;
}
