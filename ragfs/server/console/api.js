// Calls the HTTP API with the user's token. The token is kept for the lifetime of the tab and is never part of a URL.

const TOKEN_KEY = "ragfs.token";

export const hasToken = () => sessionStorage.getItem(TOKEN_KEY) !== null;
export const setToken = (token) => sessionStorage.setItem(TOKEN_KEY, token);
export const forgetToken = () => sessionStorage.removeItem(TOKEN_KEY);

// The parameter `path` is already percent-encoded (paths.js). The URL is relative, so a proxy may add a prefix.
export function urlOf(route, {path, ...parameters} = {}) {
  const query = [path && `path=${path}`, new URLSearchParams(parameters).toString()].filter(Boolean).join("&");
  return `api/v1/${route}${query && `?${query}`}`;
}

// Returns a successful Response. Otherwise throws an Error, with `status` and `kind` if the server answered.
// A 401 also fires "unauthorized" on the window. With a `body`, the request is a POST.
export async function request(route, parameters, {body, signal} = {}) {
  const token = sessionStorage.getItem(TOKEN_KEY);
  const headers = token ? {Authorization: `Bearer ${token}`} : {};
  const options = body ? {method: "POST", body: JSON.stringify(body)} : {};
  const response = await fetch(urlOf(route, parameters), {...options, headers, signal, cache: "no-store"}).catch(() => {
    const error = new Error("The server does not answer. Check that it is running and reachable.");
    throw Object.assign(error, {isUnanswered: true});
  });
  if (response.ok) return response;
  const reply = await response.json().catch(() => ({}));
  const isCurrentToken = token === sessionStorage.getItem(TOKEN_KEY);
  if (response.status === 401 && isCurrentToken) dispatchEvent(new Event("unauthorized"));
  const error = new Error(reply.error ?? `HTTP status ${response.status}`);
  throw Object.assign(error, {status: response.status, kind: reply.kind});
}

export const RETRY_MS = 2000;

// Whether the server was not there to answer, as during a restart. A proxy reports that with the status 502 or 503.
export const isOutage = (error) => error.isUnanswered || error.status === 502 || error.status === 503;

export const json = async (...args) => (await request(...args)).json();
