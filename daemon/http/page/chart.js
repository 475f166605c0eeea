// A chart of the timeline. Its legend shows the newest sample, or the one that the pointer or the
// arrow keys select.
import {duration, fill, html, svg} from "./text.js";

const HEIGHT = 150, TOP = 8, BOTTOM = HEIGHT - 20, LEFT = 70;
const GAP_MS = 3000; // samples that lie further apart are not joined
const MINUTE_MS = 60000, MINUTES_MAX = 5;

// An axis that fits VALUES has round ticks, and places a value at a height from 0 to 1.
export function byteAxis(values) {
  const peak = Math.max(2048, ...values), power = 2 ** Math.floor(Math.log2(peak));
  const top = power * [1, 1.25, 1.5, 2].find(step => step * power >= peak);
  return {ticks: [0, top / 2, top], height: value => value / top};
}

// Logarithmic, or one slow call would flatten the median.
export function latencyAxis(values) {
  const exponents = (values.length ? values : [0.001]).map(value => Math.log10(Math.max(value, 1e-6)));
  const low = Math.floor(Math.min(...exponents));
  const high = Math.max(Math.ceil(Math.max(...exponents)), low + 2);
  return {
    ticks: Array.from({length: high - low + 1}, (_, i) => Number(`1e${low + i}`)),
    height: value => Math.max(Math.log10(value) - low, 0) / (high - low),
  };
}

// Splits the samples that have KEY into runs without a gap.
function runsOf(samples, key) {
  const runs = [];
  let previous = null;

  for (const sample of samples) {
    if (sample[key] === null)
      continue;
    if (!previous || previous.age_ms - sample.age_ms > GAP_MS)
      runs.push([]);
    runs.at(-1).push(sample);
    previous = sample;
  }
  return runs;
}

export class Chart {
  // SERIES have a key, a label and a colour; the first is drawn as an area. FORMAT turns a value
  // into text, and AXIS_OF is one of the axes above.
  constructor(section, series, format, axisOf) {
    Object.assign(this, {series, format, axisOf, samples: [], live: false, selected_ms: null});
    this.title = section.querySelector("h2").textContent;
    this.legend = html("dl", "legend");
    this.plot = svg("svg", {class: "chart", role: "img", tabindex: 0});
    section.append(this.legend, this.plot);

    this.plot.addEventListener("pointermove", event => {
      const box = this.plot.getBoundingClientRect();
      this.select(this.span_ms * (box.right - event.clientX) / (box.width - LEFT));
    });
    this.plot.addEventListener("keydown", event => {
      const step_ms = {ArrowLeft: 1000, ArrowRight: -1000}[event.key];
      if (step_ms)
        this.select((this.selected_ms ?? 0) + step_ms);
    });
    for (const event of ["pointerleave", "blur"])
      this.plot.addEventListener(event, () => this.select(null));
    new ResizeObserver(() => this.draw()).observe(section);
  }

  show(samples, live) {
    const minutes = Math.ceil((samples[0]?.age_ms ?? 1) / MINUTE_MS);

    this.span_ms = Math.min(Math.max(minutes, 1), MINUTES_MAX) * MINUTE_MS;
    this.samples = samples.filter(sample => sample.age_ms <= this.span_ms);
    this.live = live;
    this.draw();
  }

  select(age_ms) {
    this.selected_ms = age_ms === null ? null : Math.min(Math.max(age_ms, 0), this.span_ms);
    this.draw();
  }

  // The sample for the legend, if there is one near the selected time.
  current() {
    if (this.selected_ms === null && !this.live)
      return undefined;
    const distance = sample => Math.abs(sample.age_ms - (this.selected_ms ?? 0));
    return this.samples.filter(sample => distance(sample) < GAP_MS)
      .sort((a, b) => distance(a) - distance(b))[0];
  }

  draw() {
    const width = this.plot.clientWidth;
    if (!width || !this.span_ms)
      return;
    const values = this.samples.flatMap(sample => this.series.map(({key}) => sample[key]))
      .filter(value => value !== null);
    const peak = Math.max(0, ...values), axis = this.axisOf(values), sample = this.current();
    const x = age_ms => (width - 1 - (width - 1 - LEFT) * age_ms / this.span_ms).toFixed(1);
    const y = value => (BOTTOM - (BOTTOM - TOP) * axis.height(value)).toFixed(1);

    fill(this.legend, ...this.series.map(({key, label, colour}, i) => html("div", "",
      html("dt", `key ${colour}${i ? "" : " filled"}`, label),
      html("dd", "", (sample?.[key] ?? null) === null ? "–" : this.format(sample[key])))));
    this.plot.setAttribute("aria-label",
      `${this.title} in the last ${duration(this.span_ms / 1000)}; the peak is ${this.format(peak)}`);
    this.plot.replaceChildren(...this.axes(axis.ticks, x, y),
      ...this.series.flatMap((series, i) => this.curves(series, i === 0, x, y)),
      ...(sample && this.selected_ms !== null ? this.cursor(sample, x) : []));
  }

  axes(ticks, x, y) {
    const label = (at, anchor, text) => svg("text", {x: x(at), y: HEIGHT - 4, "text-anchor": anchor}, text);
    return [
      ...ticks.flatMap(value => [
        svg("path", {class: "grid", d: `M${LEFT} ${y(value)}H${x(0)}`}),
        svg("text", {x: LEFT - 6, y: y(value), dy: 4, "text-anchor": "end"}, value ? this.format(value) : "0"),
      ]),
      label(this.span_ms, "start", `${duration(this.span_ms / 1000)} ${this.live ? "ago" : "earlier"}`),
      label(0, "end", this.live ? "now" : "last answer"),
    ];
  }

  curves({key, colour}, filled, x, y) {
    return runsOf(this.samples, key).flatMap(run => {
      // "h0" makes a single sample a dot.
      const line = `M${run.map(sample => `${x(sample.age_ms)} ${y(sample[key])}`).join("L")}h0`;
      const area = svg("path", {class: `area ${colour}`, d: `${line}V${BOTTOM}H${x(run[0].age_ms)}Z`});
      return [...(filled ? [area] : []), svg("path", {class: `line ${colour}`, d: line})];
    });
  }

  cursor(sample, x) {
    return [
      svg("path", {class: "cursor", d: `M${x(sample.age_ms)} ${TOP}V${BOTTOM}`}),
      svg("text", {x: x(this.span_ms * 0.4), y: HEIGHT - 4, "text-anchor": "middle"},
        `at −${Math.round(sample.age_ms / 1000)} s`),
    ];
  }
}
