// The admin token. It is kept in memory and sent only in a header.

/** Whether an application serves the dashboard. It then polls instead of opening a WebSocket. */
export const isMounted = "polling" in document.body.dataset;

export const token = {
  value: "",

  headers() {
    if (!this.value) return {};
    // An Authorization header would replace the Basic credentials that the application or its proxy may require.
    return isMounted ? { "Tenure-Token": this.value } : { Authorization: `Bearer ${this.value}` };
  },
};
