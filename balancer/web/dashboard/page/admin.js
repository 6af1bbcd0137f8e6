// Store the operator's token for this tab only, and send worker actions with it.

const KEY = "failover-token";

takeFromAddress();

export const token = () => sessionStorage.getItem(KEY) ?? "";
export const forget = () => sessionStorage.removeItem(KEY);

export function keep(text) {
  sessionStorage.setItem(KEY, text.trim());
}

// Send the action and return a description of what was done. The message of an error that it throws
// can be shown to the user.
export async function act(action, worker) {
  const response = await fetch(`admin/${action}`, {
    method: "POST",
    headers: { "X-Admin-Token": token(), "Content-Type": "application/json" },
    body: JSON.stringify({ worker }),
  });
  const answer = await response.json();
  if (response.status === 401) forget();
  if (!response.ok) throw new Error(answer.error);
  return answer.changed ? answer.did : `${answer.did} (no change)`;
}

// If the page was opened with "#token=…" in its address, store that token. Then remove it from the
// address, so that it does not stay in the browser's history.
function takeFromAddress() {
  const given = location.hash.match(/^#token=(.+)$/);
  if (given) {
    keep(decodeURIComponent(given[1]));
    history.replaceState(null, "", location.pathname);
  }
}
