// Action buttons, confirmation dialogs and toast notifications.

import type { ComponentChildren } from "preact";
import { useEffect, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { appEvents, changed, messageOf } from "../api/client";
import { type Role, useHasRole } from "../app/session";
import { Form, Submit, type Values } from "./Form";
import { Icon, type IconName } from "./Icon";
import { Notice } from "./States";
import { Sentence, type Tone } from "./Text";

interface Toast {
  text: string;
  tone: Tone;
}

const TOAST_MS = 8000;

export function showToast(text: string, tone: Tone = "good"): void {
  appEvents.dispatchEvent(new CustomEvent<Toast>("toast", { detail: { text, tone } }));
}

export function Toasts() {
  const [toast, setToast] = useState<Toast>();
  useEffect(() => {
    let timer: number | undefined;
    const show = (event: Event) => {
      setToast((event as CustomEvent<Toast>).detail);
      clearTimeout(timer);
      timer = window.setTimeout(() => setToast(undefined), TOAST_MS);
    };
    appEvents.addEventListener("toast", show);
    return () => appEvents.removeEventListener("toast", show);
  }, []);
  return (
    <div class="toasts" aria-live="polite">
      {toast && (
        <Notice tone={toast.tone}>
          <Sentence text={toast.text} />
        </Notice>
      )}
    </div>
  );
}

/** Builds the success message for a replicated change, noting if a broker has not applied it yet. */
export function appliedMessage(text: string): (answer: { enforced: boolean }) => string {
  return ({ enforced }) =>
    enforced ? text : `${text} A broker has not confirmed the change yet and will apply it when it catches up.`;
}

export function Dialog({ title, close, children }: { title: string; close: () => void; children: ComponentChildren }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => {
    const element = dialog.current;
    element?.showModal();
    // Closing the dialog restores focus.
    return () => element?.close();
  }, []);
  return (
    <dialog ref={dialog} onClose={({ currentTarget }) => currentTarget.isConnected && close()} aria-labelledby={id}>
      <h2 id={id}>{title}</h2>
      {children}
      <button type="button" class="icon close" aria-label="Close" onClick={close}>
        <Icon name="cross" />
      </button>
    </dialog>
  );
}

interface ButtonProps {
  label: string;
  /** Shows this instead of the label. */
  icon?: IconName;
  /** The minimum role required to see the button. */
  minRole?: Role;
  danger?: boolean;
  primary?: boolean;
}

function Button({ label, icon, minRole = "viewer", danger, primary, onClick }: ButtonProps & { onClick: () => void }) {
  if (!useHasRole(minRole)) return null;
  const classes = [icon && "icon", danger && "danger", primary && "primary"].filter(Boolean).join(" ");
  return (
    <button type="button" class={classes} aria-label={icon && label} title={icon && label} onClick={onClick}>
      {icon ? <Icon name={icon} /> : label}
    </button>
  );
}

type Done<T> = string | ((answer: T) => string);

function finish<T>(answer: T, done: Done<T> | undefined): void {
  if (done) showToast(typeof done === "string" ? done : done(answer));
  changed();
}

/** Runs an action without confirmation. */
export function Action<T>({ run, done, ...button }: ButtonProps & { run: () => Promise<T>; done?: Done<T> }) {
  const isBusy = useRef(false);
  const act = async () => {
    // A double click must not replay a message twice.
    if (isBusy.current) return;
    isBusy.current = true;
    await run().then(
      (answer) => finish(answer, done),
      (error: unknown) => showToast(messageOf(error), "bad"),
    );
    isBusy.current = false;
  };
  return <Button {...button} onClick={act} />;
}

interface FormActionProps<T> extends ButtonProps {
  submit: string;
  run: (values: Values) => Promise<T>;
  done?: Done<T>;
  children: ComponentChildren;
}

/** Runs an action after confirmation in a dialog. */
export function FormAction<T>({ submit, run, done, children, ...button }: FormActionProps<T>) {
  const [isOpen, setOpen] = useState(false);
  const close = () => setOpen(false);
  const act = async (values: Values) => {
    const answer = await run(values);
    close();
    finish(answer, done);
  };
  const foot = (
    <>
      <button type="button" onClick={close}>
        Cancel
      </button>
      <Submit danger={button.danger}>{submit}</Submit>
    </>
  );
  return (
    <>
      <Button {...button} onClick={() => setOpen(true)} />
      {isOpen && (
        <Dialog title={button.label} close={close}>
          <Form run={act} foot={foot}>
            {children}
          </Form>
        </Dialog>
      )}
    </>
  );
}

export function Copy({ text, ...button }: ButtonProps & { text: string }) {
  // The clipboard API is unavailable over plain HTTP.
  const copy = async () => navigator.clipboard.writeText(text);
  const done = () => showToast("Copied.");
  const refused = () => showToast("Cannot access the clipboard. Select the text and copy it manually.", "warn");
  return <Button {...button} onClick={() => copy().then(done, refused)} />;
}
