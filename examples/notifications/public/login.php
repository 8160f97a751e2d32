<?php
// A stand-in for your login: anyone can log in under any name, and an empty name logs out.
session_start();
if (!isset($_GET['user'])) exit('<form>You are logged out. <input name="user"> <button>Log in</button></form>');
$_SESSION = $_GET['user'] === '' ? [] : ['user' => $_GET['user'], 'team' => $_GET['team'] ?? 'sales'];
?>
<script>
  new BroadcastChannel('login').postMessage('changed'); // Tells the other tabs.
  location.replace('/');
</script>
