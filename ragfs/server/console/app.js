// The entry point: signs the user in, and shows the view that the URL's fragment names.
//
//   #/status
//   #/files/DIRECTORY[?q=QUERY&in=text|regex|names]
//   #/files/FILE[?line=N | ?heading=ANCHOR | ?source=1]

import * as api from "./api.js";
import {empty, failure, fill, h, icon} from "./dom.js";
import {FilesView} from "./files.js";
import {display, fromUrl, nameOf, pathOf} from "./paths.js";
import {StatusView} from "./status.js";
import {beginVisit, go, restoreScroll} from "./visits.js";

const main = document.querySelector("main");
const byId = (id) => document.getElementById(id);

let session = null;  // {caller, status, files} while the user is signed in
let navigation = new AbortController();  // aborted when the user leaves the current page

function show(title, element) {
  document.title = `${title} · RAGFS`;
  if (main.firstChild !== element) fill(main, element);
}

function route() {
  if (!session) return;
  navigation.abort();
  navigation = new AbortController();
  const visit = beginVisit();
  const [, name, rest, query] = location.hash.match(/^#?\/?([^/?]*)([^?]*)\??(.*)$/);
  const view = name || (session.caller.can("metrics") || !session.caller.can("read") ? "status" : "files");
  for (const link of byId("views").children) link.ariaCurrent = link.hash === `#/${view}` ? "page" : null;
  if (view === "status") {
    show("Status", session.status.element);
  } else if (view === "files") {
    const path = rest.length > 1 ? fromUrl(rest) : session.caller.root;
    show(path === "/" ? "Files" : display(nameOf(path)), session.files.element);
    session.files.open(path, new URLSearchParams(query), visit, navigation.signal);
  } else {
    show("Not found", empty("This page does not exist", h("a", {href: "#/"}, "Go to the start page")));
  }
  restoreScroll(visit, navigation.signal);
}

function setSession(caller) {
  navigation.abort();
  session?.status.close();
  session = caller && {caller, status: new StatusView(caller), files: new FilesView(caller)};
  const signedIn = caller && api.hasToken();
  byId("views").hidden = !caller;
  byId("sign-out").hidden = !signedIn;
  fill(byId("identity"), signedIn && [caller.account, caller.scopes.join(", ")].filter(Boolean).join(" · "));
}

function showLogin(problem) {
  api.forgetToken();
  setSession(null);
  // The pattern is the server's token syntax. fetch() would reject other characters with a misleading error.
  const input = h("input", {id: "token", type: "password", required: true, autocomplete: "current-password",
    pattern: String.raw`\s*[\w.~+\/=\-]+\s*`, title: "Letters, digits and - . _ ~ + / ="});
  const onsubmit = (event) => {
    event.preventDefault();
    api.setToken(input.value.trim());
    start();
  };
  show("Sign in", h("form", {class: "card login", onsubmit},
    h("h1", {}, "Sign in"),
    h("p", {class: "muted"}, "This server needs an access token. Its operator can give you one."),
    h("label", {for: "token"}, "Token"),
    input,
    problem && h("p", {class: "problem", role: "alert"}, problem),
    h("button", {class: "primary"}, "Sign in"),
    h("small", {class: "muted"}, "The token is kept until you close this tab.")));
  input.focus();
}

let startTimer;

async function start() {
  clearTimeout(startTimer);
  try {
    const reply = await api.json("whoami");
    setSession({...reply, root: pathOf(reply, "root"), can: (scope) => reply.scopes.includes(scope)});
    route();
  } catch (error) {
    if (error.status !== 401) show("Error", failure(error, start));
    if (api.isOutage(error)) startTimer = setTimeout(start, api.RETRY_MS);
  }
}

addEventListener("hashchange", route);
addEventListener("click", (event) => {
  const opensHere = !event.defaultPrevented && !event.ctrlKey && !event.metaKey && !event.shiftKey && !event.altKey;
  if (!opensHere || event.target.closest("a")?.href !== location.href) return;
  event.preventDefault();
  go(location.hash);
});
addEventListener("unauthorized", () => {
  if (main.querySelector(".login") && !api.hasToken()) return;  // another request has already reported it
  showLogin(api.hasToken() ? "The server does not accept this token. It may be mistyped or revoked." : null);
});
addEventListener("keydown", (event) => {
  const search = main.querySelector("input[type=search]");
  if (event.key !== "/" || event.ctrlKey || event.metaKey || !search || event.target === search) return;
  event.preventDefault();
  search.select();
});
byId("sign-out").addEventListener("click", () => showLogin(null));
byId("skip").addEventListener("click", () => (byId("content") ?? main).focus());
byId("theme").append(icon("theme"));
start();
