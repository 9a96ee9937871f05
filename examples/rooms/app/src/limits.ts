/** The backend's rules for lines and names. The app applies them too, so that a mistake is mended in its field. */

const TEXT_MAX = 2000;
const NAME_MAX = 40;

/** Return the one form of a room's name, however a keyboard has composed its letters. */
export function roomNameOf(typed: string) {
  const name = typed.normalize("NFKC").toLowerCase().normalize("NFKC");
  return name
    .trim()
    .replace(/^#\s*(?=.)/, "")
    .replace(/\s+/g, " ");
}

/** Return why a line cannot be sent, or an empty string. */
export function checkLine(text: string) {
  return checkLength("A line", text, TEXT_MAX);
}

/** Return why a room cannot have this name, or an empty string. */
export function checkRoomName(typed: string) {
  const name = roomNameOf(typed);
  const visible = name.replace(/\u200c|\u200d/g, ""); // Persian words and many emoji need these joiners
  const isInvisible = /\p{C}/u.test(visible) || visible !== visible.trim() || (name && !visible);
  return isInvisible ? "A room's name has only visible characters." : checkLength("A room's name", name, NAME_MAX);
}

function checkLength(subject: string, text: string, max: number) {
  const excess = [...text].length - max;
  if (excess <= 0) return "";
  return `${subject} has at most ${max.toLocaleString("en")} characters. Remove ${excess.toLocaleString("en")}.`;
}
