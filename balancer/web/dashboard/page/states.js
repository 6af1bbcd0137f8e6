// The colour and the symbol of each worker state. The symbol helps users who cannot tell the
// colours apart.

export const STATES = {
  starting: { tone: "grey", sign: "◌" },
  connecting: { tone: "grey", sign: "◌" },
  idle: { tone: "green", sign: "●" },
  busy: { tone: "blue", sign: "▶" },
  overdue: { tone: "amber", sign: "◷" },
  ejected: { tone: "amber", sign: "▲" },
  draining: { tone: "grey", sign: "◒" },
  drained: { tone: "grey", sign: "○" },
  stopping: { tone: "grey", sign: "◒" },
  down: { tone: "red", sign: "✕" },
  failed: { tone: "red", sign: "■" },
};

const UNKNOWN = { tone: "grey", sign: "?" };

export const lookOf = (state) => STATES[state] ?? UNKNOWN;
export const isGone = (worker) => ["down", "failed", "drained"].includes(worker.state);
export const isInRotation = (worker) => worker.state === "idle" || worker.state === "busy";
