import { registerRootComponent } from "expo";
import { createElement, StrictMode } from "react";
import { App } from "./App";

registerRootComponent(() => createElement(StrictMode, null, createElement(App)));
