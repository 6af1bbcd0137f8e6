// Store the operator's token for this tab only, and send worker actions with it.

const KEY = "failover-token";

export const NO_ANSWER = "The dashboard does not answer.";

export const token = () => sessionStorage.getItem(KEY) ?? "";
export const forget = () => sessionStorage.removeItem(KEY);

export function keep(text) {
  sessionStorage.setItem(KEY, text.trim());
}

// Send the action and return a description of what was done. The message of an error that it throws
// can be shown to the user.
export async function act(action, worker, pid) {
  // The browser refuses to send most other characters in a header.
  const sendable = /^[ -~]*$/.test(token()) ? token() : "";
  let response, answer;
  try {
    response = await fetch(`admin/${action}`, {
      method: "POST",
      headers: { "X-Admin-Token": sendable, "Content-Type": "application/json" },
      body: JSON.stringify({ worker, pid }),
    });
    answer = await response.json();
  } catch {
    throw new Error(response ? `The request got the HTTP status ${response.status}.` : NO_ANSWER);
  }
  if (response.status === 401) forget();
  if (!response.ok) throw new Error(answer.error);
  return answer.changed ? answer.did : `${answer.did} (no change)`;
}

// If the page's address ends in "#token=…", store that token. Then remove it from the address, so
// that it does not stay in the browser's history.
export function takeFromAddress() {
  const given = location.hash.match(/^#token=(.*)$/);
  if (!given) return;
  try {
    keep(decodeURIComponent(given[1]));
  } catch {
    keep(given[1]); // It is not percent-encoded, so its "%" is part of the token.
  }
  history.replaceState(null, "", location.pathname + location.search);
}
