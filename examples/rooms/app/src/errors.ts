/** Tell the user why an action has failed. */
export function showError(error: Error) {
  alert(error.message);
}
