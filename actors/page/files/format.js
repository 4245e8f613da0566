// Formatting of counts, rates, durations, dates and sizes.

const MAX_QUIET_AGE = 7; // seconds

const whole = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
const tenths = new Intl.NumberFormat("en-US", { maximumFractionDigits: 1 });
const dates = new Intl.DateTimeFormat("en-US", {
  month: "short", day: "numeric", hour: "2-digit", minute: "2-digit", second: "2-digit", hourCycle: "h23", timeZoneName: "short",
});

/** Seconds since the epoch, in the browser's time zone: `Mar 4, 03:00:00 UTC`. */
export function date(seconds) {
  return Math.abs(seconds) < 8e12 ? dates.format(seconds * 1000) : "–"; // the range of Date
}

export function count(value) {
  return whole.format(value);
}

/** `1 actor`, `2 actors`. */
export function counted(value, one, more = `${one}s`) {
  return `${count(value)} ${value === 1 ? one : more}`;
}

/** `Read 12 s ago`, or nothing for data that is as current as its usual refresh makes it. */
export function age(verb, seconds) {
  return seconds > MAX_QUIET_AGE ? `${verb} ${time(Math.round(seconds))} ago` : "";
}

/** Per second: `0`, `0.4`, `12`, `2,013`. */
export function rate(value) {
  return (value && value < 10 ? tenths : whole).format(value);
}

/** Seconds: `12 ms`, `3.4 s`, `2 min 13 s`, `3 h 12 min`, `4 d 2 h`. */
export function time(seconds) {
  if (seconds < 0) return `-${time(-seconds)}`;
  if (seconds === 0) return "0 s";
  if (seconds < 0.001) return "< 1 ms";
  if (seconds < 0.9995) return `${whole.format(seconds * 1000)} ms`;
  if (seconds < 59.95) return `${tenths.format(seconds)} s`;
  const steps = [[86400, "d", 3600, "h"], [3600, "h", 60, "min"], [60, "min", 1, "s"]];
  const [large, name, small, rest] = steps.find(([size]) => seconds >= size) ?? steps[2];
  const left = Math.floor((seconds % large) / small);
  return `${Math.floor(seconds / large)} ${name}${left ? ` ${left} ${rest}` : ""}`;
}

/** Bytes: `512 B`, `1.4 KB`, `132 MB`. */
export function bytes(value) {
  const names = ["B", "KB", "MB", "GB", "TB"];
  let step = 0;
  for (; value >= 999.5 && step < names.length - 1; step++) value /= 1024;
  return `${(value < 10 && step ? tenths : whole).format(value)} ${names[step]}`;
}

/** Returns the text that follows "waiting for", such as `/runner (Runner.run, 5 s)`. */
export const wait = ({ target, holder, detail }) => `${target}${holder ? `, held by ${holder}` : ""} (${detail})`;
