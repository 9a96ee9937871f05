/** The last field of a form that needs the password, and the error of that form's request. */
export function PasswordField({ error }: { error: string }) {
  return (
    <>
      <label>
        Password
        <input name="password" type="password" autoComplete="current-password" required />
      </label>
      {error && (
        <p role="alert" className="error">
          {error}
        </p>
      )}
    </>
  );
}
