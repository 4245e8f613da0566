// The admin token. It is sent only in a header, and the tab keeps it across reloads until it is closed.

const KEY = `token ${location.pathname}`; // a proxy can serve several dashboards on one origin

/** Whether a header can carry this text. No valid token has other characters. */
export const isWellFormed = (text) => /^[!-~]{0,4096}$/.test(text);

export const token = {
  get value() {
    return sessionStorage.getItem(KEY) ?? "";
  },

  set value(text) {
    sessionStorage.setItem(KEY, isWellFormed(text) ? text : "");
  },

  headers() {
    const host = { "Tenure-Host": location.host }; // a proxy may replace the Host header
    // An Authorization header would replace the Basic credentials that the application or its proxy may require.
    return this.value ? { ...host, "Tenure-Token": this.value } : host;
  },
};

/** Signs in with a link that ends in `#token=TOKEN`, and removes that from the address bar, where others would see it. */
function takeFromUrl() {
  if (!location.hash.startsWith("#token=")) return;
  token.value = new URLSearchParams(location.hash.slice(1).replaceAll("+", "%2B")).get("token");
  history.replaceState(null, "", location.pathname + location.search);
}

// This module runs first, so the other modules never see the token in the URL.
takeFromUrl();
addEventListener("popstate", takeFromUrl);
addEventListener("hashchange", takeFromUrl);
