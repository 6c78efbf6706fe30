import { render } from "preact";
import { App } from "./app/App";
import { resume } from "./app/place";
import "./style/theme.css";
import "./style/layout.css";
import "./style/controls.css";
import "./style/data.css";

resume();
const root = document.getElementById("app");
if (root) render(<App />, root);
