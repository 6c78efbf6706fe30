import { render } from "preact";
import { App } from "./app/App";
import { restoreRoute } from "./app/router";
import "./style/theme.css";
import "./style/layout.css";
import "./style/controls.css";
import "./style/data.css";

restoreRoute();
const root = document.getElementById("app");
if (root) render(<App />, root);
