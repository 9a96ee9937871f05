/** The two screens: signing in, and a chat with the office. */

import { useCallback, useEffect, useMemo, useState } from "react";
import { ActivityIndicator, Button, ScrollView, StyleSheet, Text, TextInput, View } from "react-native";
import { useEvents, useObserver, useStatus } from "roamcast/react";
import { addUnsent, type Line, linesOf, save, sendUnsent } from "./chat";
import { clientOf } from "./client";
import { signIn, signOut, userAtStart } from "./session";

type Fail = (error: Error) => void;

export function App() {
  const [user, setUser] = useState<string | null>();
  const [error, fail] = useState<Error>();
  useEffect(() => void userAtStart.then(setUser, fail), []);

  const enter = async (name: string) => {
    setUser(await signIn(name));
    fail(undefined);
  };
  const leave = (name: string) => {
    setUser(undefined);
    signOut(name).then(setUser, fail);
  };
  return (
    <View style={styles.screen}>
      {error && <Text role="alert">{error.message}</Text>}
      {user === undefined && !error && <ActivityIndicator />}
      {user === null && <Entry label="Name" action="Sign in" submit={enter} fail={fail} />}
      {user && <Chat key={user} user={user} leave={() => leave(user)} fail={fail} />}
    </View>
  );
}

function Chat({ user, leave, fail }: { user: string; leave(): void; fail: Fail }) {
  const client = useMemo(() => clientOf(user), [user]);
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

  return (
    <>
      <View style={styles.row}>
        <Text role="status" style={styles.wide}>{`${user}: ${problem ?? state}, ${outbox} unsent`}</Text>
        <Button title="Sign out" onPress={leave} />
      </View>
      <Entry label="Message" action="Send" submit={(text) => addUnsent(client, text).then(showAndSend)} fail={fail} />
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
