// Draws the load of the last hour as SVG. The lines differ in their dashes, because colour means health.

import { find, number, size, time } from "./dom.js";

const MINUTE_MS = 60000;
// Memory is plotted in this unit, so that the ticks are round numbers.
const MIB = 2 ** 20;
// Samples that are further apart than this many usual intervals are not connected.
const GAP_INTERVALS = 4;
// The space for the legend and the labels of the axes, in pixels.
const MARGIN = { top: 22, right: 16, bottom: 20, left: 78 };
const LEGEND_WIDTH = 100;

const duration = (us) => (us >= 1000 ? `${+(us / 1000).toPrecision(3)} ms` : `${number(us)} µs`);
const clock = (ms) => new Date(ms).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });

// Each chart has a format for its values, and a function for each of its lines.
const CHARTS = {
  rate: [number, { commands: (load) => load.commands_per_second }],
  latency: [duration, { p50: (load) => load.p50_us, p99: (load) => load.p99_us }],
  memory: [(mib) => size(mib * MIB), { used: (load) => load.memory_bytes / MIB, maxmemory: (load) => load.memory_limit_bytes / MIB || null }],
};

function shape(tag, attributes, text = "") {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  Object.entries(attributes).forEach(([name, value]) => element.setAttribute(name, value));
  element.textContent = text;
  return element;
}

// The multiples of `step` in a range.
function multiples(step, from, to) {
  const first = Math.ceil(from / step);
  return Array.from({ length: Math.floor(to / step) - first + 1 }, (_, at) => (first + at) * step);
}

// At most five round values from 0 on. The last is not below `highest`.
function valueTicks(highest) {
  const top = Math.max(4, highest);
  const power = 10 ** Math.floor(Math.log10(top / 4));
  const step = power * [1, 2, 5, 10].find((factor) => 4 * factor * power >= top);
  return multiples(step, 0, Math.ceil(top / step) * step);
}

// The path of one line. It breaks at a gap, and at a sample without a value.
function path(samples, read, gapMs, x, y) {
  const step = (load, at) => {
    const previous = samples[at - 1];
    const isConnected = previous && read(previous) !== null && load.time_ms - previous.time_ms <= gapMs;
    return read(load) === null ? "" : `${isConnected ? "L" : "M"}${x(load.time_ms)},${y(read(load))}`;
  };
  return samples.map(step).join("");
}

function draw(svg, [format, lines], samples, { fromMs, nowMs, gapMs }) {
  const { top, left } = MARGIN;
  const right = svg.clientWidth - MARGIN.right;
  const bottom = svg.clientHeight - MARGIN.bottom;
  const named = Object.entries(lines);
  const ticks = valueTicks(Math.max(...named.flatMap(([, read]) => samples.map(read))));
  const x = (ms) => left + ((right - left) * (ms - fromMs)) / (nowMs - fromMs);
  const y = (value) => bottom - ((bottom - top) * value) / ticks.at(-1);
  const line = (at, d) => shape("path", { class: at ? "line dashed" : "line", d });
  const valueTick = (value) => [
    shape("path", { d: `M${left},${y(value)}H${right}` }),
    shape("text", { x: left - 6, y: y(value) + 4, "text-anchor": "end" }, format(value)),
  ];
  const timeTick = (ms) => [
    shape("path", { d: `M${x(ms)},${top}V${bottom}` }),
    shape("text", { x: x(ms), y: bottom + 16, "text-anchor": "middle" }, clock(ms)),
  ];
  const legend = ([label], at) => {
    const from = right - (named.length - at) * LEGEND_WIDTH;
    return [line(at, `M${from},8h20`), shape("text", { x: from + 25, y: 12 }, label)];
  };
  const tooltip = svg.querySelector("title") ?? shape("title", {});
  svg.replaceChildren(
    tooltip,
    ...ticks.flatMap(valueTick),
    ...multiples((nowMs - fromMs) / 5, fromMs, nowMs).flatMap(timeTick),
    ...named.map(([, read], at) => line(at, path(samples, read, gapMs, x, y))),
    ...(named.length > 1 ? named.flatMap(legend) : []),
  );
  svg.onpointermove = ({ offsetX }) => {
    const load = samples.find((each) => x(each.time_ms) >= offsetX) ?? samples.at(-1);
    const value = ([label, read]) => `${label}: ${read(load) === null ? "none" : format(read(load))}`;
    tooltip.textContent = load ? [time(load.time_ms), ...named.map(value)].join("\n") : "";
  };
}

// The axis grows in steps from five minutes to an hour.
export function drawCharts(samples, nowMs) {
  const spanMs = nowMs - (samples[0]?.time_ms ?? nowMs);
  const minutes = [5, 10, 25].find((each) => spanMs <= each * MINUTE_MS) ?? 60;
  const intervals = samples.slice(1).map((load, at) => load.time_ms - samples[at].time_ms).sort((a, b) => a - b);
  const gapMs = GAP_INTERVALS * (intervals[intervals.length >> 1] ?? MINUTE_MS);
  const fromMs = nowMs - minutes * MINUTE_MS;
  const shown = samples.filter((load) => load.time_ms >= fromMs);
  for (const [name, [format, lines]] of Object.entries(CHARTS)) {
    draw(find(`#${name}-chart`), [format, lines], shown, { fromMs, nowMs, gapMs });
    const newest = samples.at(-1);
    const values = newest && nowMs - newest.time_ms <= gapMs ? Object.values(lines).map((read) => read(newest)) : [];
    find(`#${name}`).textContent = values.filter((value) => value !== null).map(format).join(" / ");
  }
}
