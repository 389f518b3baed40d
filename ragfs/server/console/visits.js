// Remembers how the user has left each entry of the browser's history, so that Back returns to the same place. The
// browser cannot restore the scroll position itself, because a page is still empty when it tries.

const MAX_VISITS = 100;

const visits = new Map();  // the ID in history.state -> {scrollY, showsAll}
let current = null;

history.scrollRestoration = "manual";

// Returns the record of the current history entry. Call it before the previous page is replaced.
export function beginVisit() {
  if (current) current.scrollY = scrollY;
  if (!visits.has(history.state)) {
    history.replaceState(Math.random(), "");
    visits.set(history.state, {scrollY: 0, showsAll: false});
    if (visits.size > MAX_VISITS) visits.delete(visits.keys().next().value);
  }
  current = visits.get(history.state);
  return current;
}

// Scrolls to the position of `visit` as the page grows. It stops there, or when the user acts or leaves the page.
export function restoreScroll(visit, signal) {
  const target = visit.scrollY;
  scrollTo(0, target);
  if (target === 0) return;
  const observer = new ResizeObserver(() => {
    scrollTo(0, target);
    if (scrollY >= target - 1) observer.disconnect();
  });
  observer.observe(document.querySelector("main"));
  signal.addEventListener("abort", () => observer.disconnect());
  for (const type of ["wheel", "keydown", "pointerdown"]) addEventListener(type, () => observer.disconnect(), {signal});
}

// Opens the page with this fragment. Unlike the browser, it loads the current page again.
export function go(hash) {
  if (new URL(hash, location).href === location.href) dispatchEvent(new Event("hashchange"));
  else location.hash = hash;
}
