import { StrictMode } from 'react';
import { createRoot } from 'react-dom/client';
import { Inbox } from './inbox.tsx';
import { Session } from './session.tsx';
import { Teams } from './teams.tsx';

createRoot(document.getElementById('root')!).render(
  <StrictMode>
    <Session>
      <Teams />
      <Inbox />
    </Session>
  </StrictMode>,
);
