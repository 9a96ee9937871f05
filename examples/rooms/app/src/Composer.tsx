import { type SubmitEvent, useRef, useSyncExternalStore } from "react";
import type { Draft } from "./drafts";

interface Props {
  label: string;
  action: string;
  draft: Draft;
  /** Return why the text cannot be sent, or an empty string. */
  check(text: string): string;
  onEdit?(): void;
  onSubmit(text: string): Promise<unknown>;
}

/** A field and its button. The text stays in the field until it is saved on the device. */
export function Composer({ label, action, draft, check, onEdit, onSubmit }: Props) {
  const { text, error, isSending } = useSyncExternalStore(draft.subscribe, () => draft.state);
  const field = useRef<HTMLInputElement>(null);
  const mistake = check(draft.typed.trim());

  function submit(event: SubmitEvent) {
    event.preventDefault();
    field.current?.focus();
    if (!mistake) draft.submit(onSubmit);
  }

  return (
    <form className="composer" onSubmit={submit} aria-busy={isSending}>
      {(mistake || error) && (
        <p role="alert" className="error">
          {mistake || error}
        </p>
      )}
      <input
        ref={field}
        aria-label={label}
        placeholder={label}
        aria-invalid={mistake !== ""}
        value={text}
        onChange={({ target }) => {
          draft.edit(target.value);
          if (target.value) onEdit?.();
        }}
      />
      {/* A phone closes its keyboard when the field loses the focus, which a tap on a disabled button would cause too. */}
      <button
        type="submit"
        aria-disabled={!text.trim() || mistake !== ""}
        onMouseDown={(event) => event.preventDefault()}
      >
        {action}
      </button>
    </form>
  );
}
