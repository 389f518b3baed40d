// A card with a live line chart of the last minutes, drawn by Chart.js.

import {fill, h} from "./dom.js";

const MIN_WINDOW_S = 60;
const MAX_WINDOW_S = 300;

const cssColor = (name) => getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();
const ago = (seconds) => (seconds === 0 ? "now" : seconds % 60 === 0 ? `${-seconds / 60} min` : `${-seconds} s`);

export class LiveChart {
  #values;
  #footer = h("p", {class: "muted"}, "\u00a0");
  #samples = [];  // [{time_s, values}], oldest first
  #format;
  #chart;

  // `labels` names the series. `format` turns a value, or null, into text. `axis` has options for the y axis.
  constructor(title, labels, format, axis) {
    this.#format = format;
    this.#values = labels.map(() => h("dd", {}, format(null)));
    const canvas = h("canvas", {role: "img", "aria-label": `Chart: ${title}`});
    this.element = h("section", {class: "card chart"},
      h("h2", {}, title),
      h("dl", {}, labels.map((label, i) => h("div", {class: `series-${i}`}, h("dt", {}, label), this.#values[i]))),
      h("div", {class: "plot"}, canvas),
      this.#footer);
    const datasets = labels.map((label, i) => ({label, data: [], fill: i === 0, borderWidth: 2,
      borderColor: () => cssColor(`series-${i}`), backgroundColor: () => `${cssColor(`series-${i}`)}1f`}));
    this.#chart = new Chart(canvas, {type: "line", data: {datasets}, options: chartOptions(format, axis)});
  }

  // Appends one value per series. null leaves a gap. `figures` are the numbers above the chart.
  add(values, footer, figures = values) {
    const now_s = performance.now() / 1000;
    this.#samples = this.#samples.filter((sample) => now_s - sample.time_s <= MAX_WINDOW_S);
    this.#samples.push({time_s: now_s, values});
    this.#chart.data.datasets.forEach((dataset, i) => {
      dataset.data = this.#samples.map((sample) => ({x: sample.time_s - now_s, y: sample.values[i]}));
      fill(this.#values[i], this.#format(figures[i]));
    });
    const window_s = Math.max(1, Math.ceil((now_s - this.#samples[0].time_s) / MIN_WINDOW_S)) * MIN_WINDOW_S;
    this.#chart.options.scales.x.min = -window_s;
    this.#chart.options.scales.x.ticks.stepSize = window_s > 2 * MIN_WINDOW_S ? 60 : 30;
    if (footer) fill(this.#footer, footer);
    this.redraw();
  }

  redraw() {
    if (this.element.isConnected) this.#chart.update();
  }

  close() {
    this.#chart.destroy();
  }
}

function chartOptions(format, axis) {
  const ticks = {color: () => cssColor("muted"), font: {size: 11, family: getComputedStyle(document.body).fontFamily}};
  // A value between two gaps has no line, so it is drawn as a dot.
  const isAlone = ({dataset, dataIndex}) =>
    [-1, 1].every((step) => !Number.isFinite(dataset.data[dataIndex + step]?.y));
  return {
    animation: false,
    maintainAspectRatio: false,
    clip: false,
    interaction: {mode: "index", intersect: false},
    elements: {point: {radius: (context) => (isAlone(context) ? 2 : 0)}, line: {cubicInterpolationMode: "monotone"}},
    plugins: {
      legend: {display: false},
      tooltip: {displayColors: false, callbacks: {
        title: (items) => new Date(Date.now() + 1000 * (items[0]?.parsed.x ?? 0)).toLocaleTimeString(),
        label: (item) => `${item.dataset.label}: ${format(item.raw.y)}`,
      }},
    },
    scales: {
      x: {type: "linear", min: -MIN_WINDOW_S, max: 0, grid: {display: false, drawBorder: false},
        ticks: {...ticks, stepSize: 30, maxRotation: 0, callback: ago}},
      y: {...axis, grid: {color: () => cssColor("border"), drawBorder: false, drawTicks: false},
        ticks: {...ticks, maxTicksLimit: 5, padding: 8, callback: format}},
    },
  };
}
