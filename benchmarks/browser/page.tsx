/** The page of the baseline: the chat in tests/integration/web/plain_chat, which saves one event at a time. */

import { createRoot } from "react-dom/client";
import { ChatView } from "../../tests/integration/web/plain_chat/ChatView";

createRoot(document.querySelector("main") as HTMLElement).render(<ChatView user="ada" onSignOut={() => {}} />);
