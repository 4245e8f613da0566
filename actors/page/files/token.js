// The admin token. It is kept in memory and sent only in a header.

/** Whether an AdminApp authorizes each request. The dashboard then never opens a WebSocket. */
export const isMounted = "polling" in document.body.dataset;

export const token = {
  value: "",

  headers() {
    const host = { "Tenure-Host": location.host }; // a proxy may replace the Host header
    // An Authorization header would replace the Basic credentials that the application or its proxy may require.
    return this.value ? { ...host, "Tenure-Token": this.value } : host;
  },
};
