import { type SubmitEvent, useState } from "react";

interface Props {
  label: string;
  action: string;
  onSubmit(text: string): Promise<unknown>;
}

/** A field and its button. If the text cannot be saved on the device, it returns to the field. */
export function Composer({ label, action, onSubmit }: Props) {
  const [text, setText] = useState("");
  const [error, setError] = useState("");

  async function submit(event: SubmitEvent) {
    event.preventDefault();
    setText("");
    setError("");
    try {
      await onSubmit(text.trim());
    } catch (failure) {
      setText((typedSince) => `${text} ${typedSince}`.trim());
      setError((failure as Error).message);
    }
  }

  return (
    <form className="composer" onSubmit={submit}>
      {error && (
        <p role="alert" className="error">
          {error}
        </p>
      )}
      <input aria-label={label} placeholder={label} value={text} onChange={({ target }) => setText(target.value)} />
      <button type="submit" disabled={!text.trim()}>
        {action}
      </button>
    </form>
  );
}
