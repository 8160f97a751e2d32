<?php
require __DIR__ . '/../trunkline.php';
session_start(['read_and_close' => true]);
$cookie = ['path' => '/services/', 'httponly' => true, 'samesite' => 'Strict'];
if (!isset($_SESSION['user'])) { setcookie('trunkline', '', $cookie); http_response_code(401); exit; }
$expires = time() + 300;
setcookie('trunkline', token(['sub' => (string) $_SESSION['user'], 'role' => 'user', 'exp' => $expires]), $cookie + ['expires' => $expires]);
