// Draws the load of the last hour with Chart.js. The lines differ in their dashes, because colour means health.

import { find, number, size } from "./dom.js";

const MINUTE_MS = 60000;
// Memory is plotted in this unit, so that the ticks are round numbers.
const MIB = 2 ** 20;
// Samples that are further apart than this many usual intervals are not connected.
const GAP_INTERVALS = 4;

const duration = (us) => (us >= 1000 ? `${+(us / 1000).toPrecision(3)} ms` : `${number(us)} µs`);
const clock = (ms) => new Date(ms).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });

// Each chart has a format for its values, and a function for each of its lines.
const CHARTS = {
  rate: [number, { commands: (load) => load.commands_per_second }],
  latency: [duration, { p50: (load) => load.p50_us, p99: (load) => load.p99_us }],
  memory: [(mib) => size(mib * MIB), { used: (load) => load.memory_bytes / MIB, maxmemory: (load) => load.memory_limit_bytes / MIB || null }],
};

function create(canvas, format, labels) {
  const { color, borderTopColor } = getComputedStyle(canvas);
  Object.assign(Chart.defaults, { color, borderColor: borderTopColor });
  const line = (label, at) => ({ label, borderColor: color, borderWidth: 1.5, borderDash: at ? [4, 3] : [], pointRadius: 0 });
  const callbacks = {
    title: ([item]) => new Date(item.parsed.x).toLocaleTimeString(),
    label: (item) => `${item.dataset.label}: ${item.parsed.y === null ? "none" : format(item.parsed.y)}`,
  };
  return new Chart(canvas, {
    type: "line",
    data: { datasets: labels.map(line) },
    options: {
      animation: false,
      maintainAspectRatio: false,
      interaction: { mode: "index", intersect: false },
      plugins: {
        legend: { display: labels.length > 1, align: "end", labels: { boxHeight: 0, boxWidth: 20 } },
        tooltip: { displayColors: false, callbacks },
      },
      scales: {
        x: { type: "linear", ticks: { callback: clock, includeBounds: false, maxRotation: 0 } },
        y: { min: 0, suggestedMax: 4, ticks: { callback: format, maxTicksLimit: 5 } },
      },
    },
  });
}

// The axis grows in steps from five minutes to an hour.
export function drawCharts(samples, nowMs) {
  const spanMs = nowMs - (samples[0]?.time_ms ?? nowMs);
  const minutes = [5, 10, 25].find((each) => spanMs <= each * MINUTE_MS) ?? 60;
  const intervals = samples.slice(1).map((load, at) => load.time_ms - samples[at].time_ms).sort((a, b) => a - b);
  const spanGaps = GAP_INTERVALS * (intervals[intervals.length >> 1] ?? MINUTE_MS);
  for (const [name, [format, lines]] of Object.entries(CHARTS)) {
    const canvas = find(`#${name}-chart`);
    const chart = Chart.getChart(canvas) ?? create(canvas, format, Object.keys(lines));
    for (const dataset of chart.data.datasets) {
      Object.assign(dataset, { spanGaps, data: samples.map((load) => ({ x: load.time_ms, y: lines[dataset.label](load) })) });
    }
    Object.assign(chart.options.scales.x, { min: nowMs - minutes * MINUTE_MS, max: nowMs });
    chart.options.scales.x.ticks.stepSize = (minutes / 5) * MINUTE_MS;
    chart.update();
    const newest = samples.at(-1);
    const values = newest && nowMs - newest.time_ms <= spanGaps ? Object.values(lines).map((read) => read(newest)) : [];
    find(`#${name}`).textContent = values.filter((value) => value !== null).map(format).join(" / ");
  }
}
