/** The two screens: signing in, and a chat with the office. */

import { randomUUID } from "expo-crypto";
import { useCallback, useEffect, useState } from "react";
import { ActivityIndicator, Button, ScrollView, StyleSheet, Text, TextInput, View } from "react-native";
import { useAuth, useEvents, useObserver, useStatus, useUnsent } from "roamcast/react";
import type { Client } from "roamcast/react-native";
import { auth } from "./auth";
import { addUnsent, type Line, linesOf, save, sendUnsent } from "./chat";

type Fail = (error: Error) => void;

export function App() {
  const { state, login, client, outboxes, problem } = useAuth(auth);
  const [error, fail] = useState<Error>();
  const [user, setUser] = useState<string>(); // who was signed in last, until the app is restarted
  if (login && login.user !== user) setUser(login.user);
  const left = outboxes.find((outbox) => outbox.user === user);

  async function signIn(name: string) {
    const user = name.toLowerCase();
    if (!/^[a-z0-9]{1,40}$/.test(user)) throw new Error("A name has up to 40 letters from a to z and digits.");
    await auth.signIn({ user, id: randomUUID() }); // a real app gets both from its backend
    fail(undefined);
  }

  return (
    <View style={styles.screen}>
      {(problem || error) && <Text role="alert">{problem ?? error?.message}</Text>}
      {left && <Text>{`Still being sent: ${left.pending}. Failed: ${left.failed}. ${left.problem ?? ""}`}</Text>}
      {(state === "starting" || state === "signing-out") && <ActivityIndicator />}
      {state === "signed-out" && <Entry label="Name" action="Sign in" submit={signIn} fail={fail} />}
      {state === "signed-in" && <Chat key={login.id} client={client} fail={fail} />}
    </View>
  );
}

function Chat({ client, fail }: { client: Client; fail: Fail }) {
  const { state, outbox, problem } = useStatus(client);
  const [lines, setLines] = useState<Line[]>([]);
  const show = useCallback(() => void linesOf(client).then(setLines, fail), [client, fail]);
  const showAndSend = useCallback(() => {
    show();
    sendUnsent(client).catch(fail);
  }, [client, show, fail]);
  useEvents(client, (event) => save(client, event));
  useObserver(client, show);
  useEffect(showAndSend, [showAndSend]);
  const failed = useUnsent(client).filter(({ state }) => state !== "pending");
  // This backend has no accounts, so the host ends its own membership after its outbox. A real app passes `revoke`.
  const signOut = () => auth.signOut({ leave: true }).catch(fail);

  return (
    <>
      <View style={styles.row}>
        <Text role="status" style={styles.wide}>{`${client.user}: ${problem ?? state}, ${outbox} unsent`}</Text>
        <Button title="Sign out" onPress={signOut} />
      </View>
      <Entry label="Message" action="Send" submit={(text) => addUnsent(client, text).then(showAndSend)} fail={fail} />
      {failed.map(({ key, state, reason, text }) => (
        <View key={key.join("/")} style={styles.row}>
          <Text style={styles.wide}>{`Not sent (${reason || state}): ${text}`}</Text>
          <Button title="Dismiss" onPress={() => client.dismiss(key).catch(fail)} />
        </View>
      ))}
      <ScrollView role="list">
        {lines.map(({ key, sender, text }) => (
          <Text key={key} role="listitem" style={styles.line}>{`${sender}: ${text}`}</Text>
        ))}
      </ScrollView>
    </>
  );
}

/** A field and its button. If `submit` fails, the text returns to the field. */
function Entry(props: { label: string; action: string; submit(text: string): Promise<void>; fail: Fail }) {
  const [text, setText] = useState("");
  const submit = () => {
    if (!text.trim()) return;
    setText("");
    props.submit(text.trim()).catch((error) => {
      setText(text);
      props.fail(error);
    });
  };
  return (
    <View style={styles.row}>
      <TextInput
        aria-label={props.label}
        placeholder={props.label}
        placeholderTextColor="#767676"
        maxLength={2000}
        value={text}
        onChangeText={setText}
        onSubmitEditing={submit}
        style={[styles.wide, styles.field]}
      />
      <Button title={props.action} onPress={submit} />
    </View>
  );
}

const styles = StyleSheet.create({
  screen: { flex: 1, gap: 12, padding: 16, paddingVertical: 64 },
  row: { flexDirection: "row", alignItems: "center", gap: 8 },
  wide: { flex: 1 },
  field: { borderWidth: 1, borderColor: "#888", borderRadius: 4, padding: 8 },
  line: { paddingVertical: 4 },
});
