import { getRandomValues } from "expo-crypto";
import { addNetworkStateListener } from "expo-network";
import * as SecureStore from "expo-secure-store";
import { AppState, Platform } from "react-native";
import { createClient } from "roamcast/react-native";
import { openClientDatabase } from "./database";

const BACKEND = process.env.EXPO_PUBLIC_BACKEND ?? "http://127.0.0.1:7090";

// A push can arrive while the phone is locked, and a backup must not take the key to another phone.
const access = { keychainAccessible: SecureStore.AFTER_FIRST_UNLOCK_THIS_DEVICE_ONLY };
const keystore = {
  ...SecureStore,
  setItemAsync: (name: string, key: string) => SecureStore.setItemAsync(name, key, access),
};

export function clientOf(user: string) {
  const post = { method: "POST", headers: { "Content-Type": "application/json" } }; // add your session's token
  return createClient({
    user,
    enrol: ({ signal, ...request }) => fetch(`${BACKEND}/enrol`, { ...post, body: JSON.stringify(request), signal }),
    openDatabase: openClientDatabase, // on phones, expo-sqlite's openDatabaseAsync is enough
    keystore: Platform.OS === "web" ? undefined : keystore,
    appState: AppState,
    watchNetwork: addNetworkStateListener,
    randomBytes: (size) => getRandomValues(new Uint8Array(size)),
  });
}
