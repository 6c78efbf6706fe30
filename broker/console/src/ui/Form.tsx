// Forms and fields. Inputs are uncontrolled and are read on submit.

import type { ComponentChildren } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";
import { changed, messageOf } from "../api/client";
import { type Params, setParams, useParam, withParams } from "../app/router";
import { Notice } from "./States";
import { Sentence } from "./Text";

/** A field's text by its name; empty for an unchecked box. */
export type Values = (name: string) => string;

interface FormProps {
  run: (values: Values) => unknown;
  /** The buttons, rendered after any error message. */
  foot?: ComponentChildren;
  inline?: boolean;
  children: ComponentChildren;
}

/** Prevents concurrent submissions, and shows errors without clearing the input. */
export function Form({ run, foot, inline, children }: FormProps) {
  const [state, setState] = useState<{ isBusy?: boolean; error?: string }>({});
  const submit = async (form: HTMLFormElement) => {
    const data = new FormData(form);
    setState({ isBusy: true });
    try {
      await run((name) => String(data.get(name) ?? ""));
      setState({});
    } catch (error) {
      setState({ error: messageOf(error) });
    }
  };
  return (
    <form
      class={inline ? "inline" : undefined}
      aria-busy={state.isBusy}
      onSubmit={(event) => {
        event.preventDefault();
        event.stopPropagation();
        if (!state.isBusy) void submit(event.currentTarget);
      }}
    >
      {children}
      {state.error && (
        <Notice tone="bad">
          <Sentence text={state.error} />
        </Notice>
      )}
      {foot && <div class="foot">{foot}</div>}
    </form>
  );
}

/** Navigates to the current view with updated parameters. */
export function submitQuery(params: Params): void {
  const asked = withParams(params);
  // Resubmitting the same query refreshes its result.
  if (asked === withParams({})) changed();
  else location.assign(asked);
}

/** A form whose fields become parameters of the view's URL. */
export function QueryForm({
  names,
  submit,
  children,
}: {
  names: string[];
  submit: string;
  children: ComponentChildren;
}) {
  const run = (values: Values) => submitQuery(Object.fromEntries(names.map((name) => [name, values(name)])));
  return (
    <Form key={location.hash} inline run={run} foot={<Submit>{submit}</Submit>}>
      {children}
    </Form>
  );
}

export function Submit({ danger, children }: { danger?: boolean; children: ComponentChildren }) {
  return (
    <button type="submit" class={danger ? "primary danger" : "primary"}>
      {children}
    </button>
  );
}

interface FieldProps {
  label: string;
  name: string;
  initial?: string | null;
  hint?: string;
  placeholder?: string;
  type?: "text" | "password" | "datetime-local";
  autocomplete?: "username" | "current-password" | "new-password";
  required?: boolean;
  readOnly?: boolean;
  minLength?: number;
  onInput?: (event: { currentTarget: { value: string } }) => void;
  /** Renders a text area with this many rows. */
  rows?: number;
}

export function Field({ label, initial, hint, rows, type = "text", ...rest }: FieldProps) {
  const id = useId();
  const shared = { id, defaultValue: initial ?? "", spellcheck: false, "aria-describedby": hint && `${id}-hint` };
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {rows ? (
        <textarea rows={rows} {...shared} {...rest} />
      ) : (
        <input type={type as "text"} autocapitalize="off" autocomplete="off" {...shared} {...rest} />
      )}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

/** Values, or pairs of a value and its label. */
type Options<T extends string> = readonly (T | readonly [T, string])[];

function pairs<T extends string>(options: Options<T>): (readonly [T, string])[] {
  return options.map((option) => (typeof option === "string" ? [option, option] : option));
}

export function Select({
  label,
  name,
  options,
  initial,
}: {
  label: string;
  name: string;
  options: Options<string>;
  initial?: string;
}) {
  const id = useId();
  const [chosen, setChosen] = useState(initial);
  return (
    <div class="field narrow">
      <label for={id}>{label}</label>
      <select id={id} name={name} onChange={(event) => setChosen(event.currentTarget.value)}>
        {pairs(options).map(([value, text]) => (
          <option key={value} value={value} selected={value === chosen}>
            {text}
          </option>
        ))}
      </select>
    </div>
  );
}

export function Checkbox({ label, name, initial }: { label: string; name: string; initial?: boolean }) {
  return (
    <label class="tick">
      <input type="checkbox" name={name} defaultChecked={initial} />
      {label}
    </label>
  );
}

interface ChoiceProps<T extends string> {
  label: string;
  options: Options<T>;
  value: T;
  choose: (value: T) => void;
}

/** A group of mutually exclusive toggle buttons. */
export function Choice<T extends string>({ label, options, value, choose }: ChoiceProps<T>) {
  return (
    <fieldset class="choice" aria-label={label}>
      {pairs(options).map(([option, text]) => (
        <button key={option} type="button" aria-pressed={option === value} onClick={() => choose(option)}>
          {text}
        </button>
      ))}
    </fieldset>
  );
}

const TYPING_MS = 250;

/** A search box synchronised with a URL parameter. */
export function Search({ label, param = "search" }: { label: string; param?: string }) {
  const value = useParam(param);
  const input = useRef<HTMLInputElement>(null);
  const timer = useRef<number | undefined>(undefined);
  useEffect(() => {
    if (input.current && timer.current === undefined) input.current.value = value;
  }, [value]);
  useEffect(() => () => clearTimeout(timer.current), []);
  const typed = () => {
    clearTimeout(timer.current);
    timer.current = window.setTimeout(() => {
      timer.current = undefined;
      setParams({ [param]: input.current?.value });
    }, TYPING_MS);
  };
  return <input ref={input} type="search" aria-label={label} placeholder={label} spellcheck={false} onInput={typed} />;
}
