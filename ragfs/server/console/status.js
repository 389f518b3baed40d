// The Status view. It polls the server, also while the Files view is open, so that the charts have no gaps.

import * as api from "./api.js";
import {LiveChart} from "./charts.js";
import {card, empty, fill, h, loading, table} from "./dom.js";
import * as format from "./format.js";
import {display, linkTo, pathOf} from "./paths.js";

const POLL_MS = 2000;
const TIMEOUT_MS = 10_000;
const HOT_PATHS = 8;
// Logarithmic, because a miss can take a thousand times as long as a hit. Only powers of ten get a label.
const LATENCY_AXIS = {type: "logarithmic", suggestedMin: 1e4, suggestedMax: 1e6, afterBuildTicks: (axis) => {
  axis.ticks = axis.ticks.filter((tick) => /^10*$/.test(tick.value));
}};

const needsScope = (scope) => empty(`Needs the ${scope} scope`, "This token does not have it.");

export class StatusView {
  #caller;
  #closed = false;
  #previous = null;  // the last reply of /status
  #shown = new Map();  // element -> the JSON of the data that it shows
  #banner = h("div", {role: "status"}, loading());
  #components = h("div", {id: "components"}, loading());
  #tiers = h("div", {id: "tiers"}, loading());
  #hotPaths = h("div", {id: "hot-paths"}, loading());
  #charts = [];
  #redraw = () => this.#charts.forEach((chart) => chart.redraw());

  constructor(caller) {
    this.#caller = caller;
    if (!caller.can("metrics") && !caller.can("admin")) {
      this.element = empty("This token cannot see the server's status",
        "The status covers all tenants, so it needs the metrics or admin scope. ",
        caller.can("read") && h("a", {href: "#/files"}, "Go to your files"));
      return;
    }
    if (caller.can("metrics")) {
      this.#charts = [
        new LiveChart("Cache hit ratio", ["Hits"], format.percent, {min: 0, max: 1}),
        new LiveChart("Latency", ["Median", "99th percentile"], format.nanoseconds, LATENCY_AXIS),
        new LiveChart("Requests", ["File system calls", "Backend calls"], format.rate, {min: 0, suggestedMax: 2}),
      ];
    } else {
      fill(this.#tiers, needsScope("metrics"));
    }
    if (!caller.can("admin")) fill(this.#hotPaths, needsScope("admin"));
    this.element = h("div", {class: "status stack"},
      this.#banner,
      caller.can("metrics") ? h("div", {class: "charts"}, this.#charts.map((chart) => chart.element))
        : card("Charts", needsScope("metrics")),
      h("div", {class: "columns"},
        h("div", {class: "stack"}, card("Components", this.#components), card("Cache tiers", this.#tiers)),
        card("Hot paths", this.#hotPaths)));
    addEventListener("themechange", this.#redraw);
    setTimeout(() => this.#poll());
  }

  close() {
    this.#closed = true;
    removeEventListener("themechange", this.#redraw);
    this.#charts.forEach((chart) => chart.close());
  }

  async #poll() {
    if (this.#closed) return;
    if (document.hidden) this.#addGap();
    else await this.#refresh();
    setTimeout(() => this.#poll(), POLL_MS);
  }

  async #refresh() {
    const get = (route, parameters) => api.json(route, parameters, {signal: AbortSignal.timeout(TIMEOUT_MS)});
    const [health, status, top] = await Promise.allSettled([
      get("health"),
      this.#caller.can("metrics") && get("status"),
      this.#caller.can("admin") && this.element.isConnected && get("cache/top", {path: "/", limit: HOT_PATHS}),
    ]);
    if (this.#closed) return;
    const error = health.reason ?? status.reason;
    this.element.classList.toggle("stale", Boolean(error));
    if (error) {
      this.#show(this.#banner, error.message, (message) => banner("down", "No current status", `${message} Retrying…`));
      return this.#addGap();
    }
    this.#show(this.#banner, {...health.value, checked_ms_ago: null}, healthBanner);
    this.#show(this.#components, health.value.components, componentTable);
    if (status.value) {
      this.#show(this.#tiers, {tiers: status.value.tiers, provider: status.value.cache.provider}, tierList);
      this.#addSample(status.value);
    }
    if (top.reason) this.#show(this.#hotPaths, top.reason.message, (message) => empty("Not available", message));
    else if (top.value) this.#show(this.#hotPaths, top.value.keys, (keys) => hotPathTable(keys, this.#caller));
  }

  // Renders only changes and keeps the focus, so that polling does not disturb the keyboard or a screen reader.
  #show(element, data, render) {
    const key = JSON.stringify(data);
    if (this.#shown.get(element) === key) return;
    this.#shown.set(element, key);
    const focused = element.contains(document.activeElement) && document.activeElement.href;
    fill(element, render(data));
    [...element.querySelectorAll("a")].find((link) => link.href === focused)?.focus({preventScroll: true});
  }

  #addGap() {
    this.#previous = null;
    if (!this.#closed) this.#charts.forEach((chart) => chart.add([null, null]));
  }

  // The server reports totals. A sample is the difference between two replies.
  #addSample(status) {
    const previous = this.#previous?.uptime_ms < status.uptime_ms ? this.#previous : null;  // not across a restart
    this.#previous = status;
    const increase = (field) => (previous && field(status) >= field(previous) ? field(status) - field(previous) : null);
    const rate = (field) => (increase(field) === null ? null : 1000 * increase(field) / increase((s) => s.uptime_ms));
    const {cache, requests, backend} = status;
    const buckets = requests.latency.buckets.map((_, i) => increase((s) => s.requests.latency.buckets[i]) ?? 0);
    const [hitRatio, latency, requestRate] = this.#charts;
    const total = ratio(cache.hits, cache.misses);
    const recent = ratio(increase((s) => s.cache.hits), increase((s) => s.cache.misses));
    hitRatio.add([recent],
      !cache.configured ? "No cache is configured"
        : total === null ? "No lookups yet" : `${format.percent(total)} since the start`,
      [recent ?? total]);
    const median_ns = quantile(requests.latency.buckets, 0.5);
    latency.add([quantile(buckets, 0.5), quantile(buckets, 0.99)],
      median_ns === null ? "No requests yet" : `Median ${format.nanoseconds(median_ns)} since the start`);
    // Backend calls can exceed file system calls, because a search makes many, and so does background work.
    requestRate.add([rate((s) => s.requests.total), rate((s) => s.backend.requests)],
      `${format.plural(requests.total, "file system call")} and ${format.plural(backend.requests, "backend call")}`);
  }
}

const ratio = (hits, misses) =>
  (hits === null || misses === null || hits + misses === 0 ? null : hits / (hits + misses));

// Bucket i counts durations of up to 2^(i+7) ns. Interpolates within the bucket, as Prometheus does.
function quantile(buckets, fraction) {
  let rank = fraction * buckets.reduce((sum, count) => sum + count, 0);
  for (const [i, count] of buckets.entries()) {
    if (count > 0 && rank <= count) return 2 ** (i + 6) * (1 + rank / count);
    rank -= count;
  }
  return null;
}

function banner(state, title, detail, aside) {
  return h("div", {class: `banner ${state}`}, h("h1", {}, title), h("p", {}, detail), h("small", {}, aside));
}

function healthBanner({status, problems, components, version}) {
  const [state, title] =
    {healthy: ["ok", "Healthy"], degraded: ["degraded", "Degraded"], unhealthy: ["down", "Unhealthy"]}[status];
  // A disk that an operator has drained is not among the problems.
  const lines = problems.length > 0 ? problems
    : components.filter((each) => each.state !== "ok").map((each) => `${each.kind} ${each.name}: ${each.reason}`);
  return banner(state, title, lines.join("\n") || "All components are working.", `RAGFS ${version}`);
}

function componentTable(components) {
  if (components.length === 0) return empty("No components", "Nothing is mounted, and there is no cache.");
  return table({Name: "", Kind: "optional", State: "number"}, components.map((component) => [
    [h("strong", {}, component.kind === "disk" ? diskName(component.name) : component.name),
      component.coordination && h("small", {}, `Coordination: ${component.coordination}`),
      component.kind === "backup" && h("small", {}, backupProgress(component)),
      component.reason && h("small", {class: "problem"}, component.reason),
      component.hint && h("small", {}, `Advice: ${component.hint}`),
      component.state !== "ok" && h("small", {}, `Since ${format.date(component.since)}`)],
    {mount: `Mount · ${component.type}`, backup: `Backup · ${component.type}`, provider: "Cache provider",
      disk: "Cache disk"}[component.kind],
    h("span", {class: `badge ${component.state}`}, component.state),
  ]));
}

function backupProgress({pending, lag_seconds, errors}) {
  const lag = pending === 0 ? "Up to date"
    : `${format.plural(pending, "change")} pending, ${format.count(Math.ceil(lag_seconds))} s behind`;
  return errors === 0 ? lag : `${lag} · ${format.plural(errors, "error")} since the start`;
}

// A server without tokens numbers its disks instead of naming them.
const diskName = (name) => (/^\d+$/.test(name) ? `Disk ${name}` : name);

function tierList({tiers, provider}) {
  if (tiers.length === 0) {
    return provider ? empty("No tiers in this process", `The provider ${provider} stores the cached entries.`)
      : empty("No cache is configured", "Every read goes to its backend.");
  }
  return tiers.map((tier) => {
    const name = {memory: "Memory", near: "Near cache"}[tier.kind] ?? diskName(tier.name);
    const capacity = tier.capacity_bytes > 0 && ` of ${format.bytes(tier.capacity_bytes)}`;
    const objects = format.plural(tier.objects, "object");
    return h("div", {class: "tier"},
      h("strong", {}, name, tier.state !== "serving" && h("span", {class: "badge degraded"}, tier.state)),
      h("span", {class: "muted"}, `${objects} · ${format.bytes(tier.used_bytes)}`, capacity),
      capacity && h("progress", {value: tier.used_bytes, max: tier.capacity_bytes, "aria-label": `Usage of ${name}`}));
  });
}

function hotPathTable(keys, caller) {
  if (keys.length === 0) return empty("No hot paths yet", "The paths that are read most often will appear here.");
  return table({Path: "", "Estimated reads": "number"}, keys.map((key) => {
    const path = pathOf(key);
    const text = display(path) + (key.kind === "listing" && path !== "/" ? "/" : "");
    const name = text.split(/(?<=\/)/).map((part) => [part, h("wbr", {})]);  // prefer to wrap after a slash
    return [caller.can("read") ? h("a", {href: linkTo(path)}, name) : name, format.count(key.reads)];
  }));
}
