import { getRandomValues } from "expo-crypto";
import { addNetworkStateListener } from "expo-network";
import * as SecureStore from "expo-secure-store";
import { AppState, Platform } from "react-native";
import { createAuth } from "roamcast/react-native";
import { eraseUser, openClientDatabase } from "./database";

const BACKEND = process.env.EXPO_PUBLIC_BACKEND ?? "http://127.0.0.1:7090";

// A push can arrive while the phone is locked, and a backup must not take the key to another phone.
const access = { keychainAccessible: SecureStore.AFTER_FIRST_UNLOCK_THIS_DEVICE_ONLY };
const keystore = {
  ...SecureStore,
  setItemAsync: (name: string, key: string) => SecureStore.setItemAsync(name, key, access),
};

const post = { method: "POST", headers: { "Content-Type": "application/json" } }; // add your login's token

export const auth = createAuth({
  enrol: ({ signal, ...request }) => fetch(`${BACKEND}/enrol`, { ...post, body: JSON.stringify(request), signal }),
  erase: ({ user }) => eraseUser(user),
  openDatabase: openClientDatabase, // on phones, expo-sqlite's openDatabaseAsync is enough
  keystore: Platform.OS === "web" ? undefined : keystore,
  appState: AppState,
  watchNetwork: addNetworkStateListener,
  randomBytes: (size) => getRandomValues(new Uint8Array(size)),
});
